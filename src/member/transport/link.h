// Link: everything between this member and one other: two streams each way, POSTs beside them, a
// prober. A remote is a sender that is not a known member yet: it only gets POSTs.
//
// Threads  The loop's.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "member/transport/link_context.h"
#include "member/transport/pipeline.h"
#include "member/transport/prober.h"
#include "member/transport/snapshot_sender.h"
#include "member/transport/stream_reader.h"
#include "member/transport/stream_writer.h"
#include "member/transport/url_picker.h"

namespace mainstay::transport {

class Link : private StreamEvents, private ReaderEvents {
 public:
  enum class Kind : uint8_t { kMember, kRemote };
  Link(const LinkContext& context, MemberId id, std::vector<std::string> urls, Kind kind);
  Link(const Link&) = delete;
  Link& operator=(const Link&) = delete;
  ~Link() override;

  Kind kind() const { return kind_; }
  const std::vector<std::string>& urls() const { return urls_; }
  void SetUrls(std::vector<std::string> urls);

  // Uses the fastest open channel. A message that does not fit is dropped and reported.
  void Send(raft::Message message);
  // After a batch of Send()s.
  void Flush();
  // Host::OnSnapshotSent() follows.
  void SendSnapshot(raft::Message message, OutgoingImage image);
  // Every LinkTimes::heartbeat.
  void Beat();
  // The member dialled one of its streams. REQUIRES: kind() == kMember.
  std::unique_ptr<net::StreamSink> Attach(StreamType type, net::Stream& stream);
  UrlPicker& picker() { return picker_; }

 private:
  struct Metrics;
  void OnStreamUp(const char* what) override;
  void OnStreamDown(const char* what, const std::string& reason) override;
  void OnSent(size_t bytes) override;
  void OnDropped(size_t count) override;
  void OnMessages(std::vector<raft::Message> messages, size_t bytes) override;
  void OnRefused(const net::Url& url) override;
  void UpdateActive(const std::string& reason);

  const LinkContext& context_;
  const MemberId id_;
  const Kind kind_;
  std::vector<std::string> urls_;
  UrlPicker picker_;
  const std::unique_ptr<Metrics> metrics_;
  int streams_up_ = 0;
  bool active_ = false;                // as Peers::ActiveSince() reports it
  size_t refused_ = 0;                 // consecutive URLs that refused the connection
  bool reported_connected_ = false;    // the host believes that the member lives
  bool reported_unreachable_ = false;  // since the last Flush()
  size_t dropped_inbound_ = 0;  // messages that the host had no room for, since the last log line

  uint64_t last_snapshot_ = 0;
  std::map<uint64_t, std::unique_ptr<SnapshotSender>> snapshots_;
  Pipeline pipeline_;
  StreamWriter message_writer_, app_writer_;
  // Members only.
  std::optional<StreamReader> message_reader_, app_reader_;
  std::optional<Prober> prober_;
};

}  // namespace mainstay::transport
