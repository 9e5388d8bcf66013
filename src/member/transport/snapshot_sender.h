// SnapshotSender: one snapshot on its way to a member: a GET that asks whether it takes rows, then a
// POST with the message and the image's bytes.
//
// Invariants  I1 the body never exceeds the announced length.
// Threads     The loop's; the image is read on the pool.
// Errors      Reported once, as text: a refusal, a broken connection or a disk failure.
// Limits      kSnapshotChunk bytes are read at a time, and the next ones once the socket took them.
//             kSnapshotAnswerMax for the answer after the last byte: the member may install it first.
#pragma once

#include <memory>
#include <string>

#include "absl/functional/any_invocable.h"

#include "member/transport/link_context.h"
#include "member/transport/pool_runner.h"
#include "member/transport/url_picker.h"

namespace mainstay::transport {

inline constexpr char kSnapshotPath[] = "/raft/snapshot";
inline constexpr char kSnapshotRowsPath[] = "/mainstay/snapshot";
inline constexpr std::chrono::nanoseconds kSnapshotFormAnswerMax = std::chrono::seconds(10);
inline constexpr size_t kSnapshotChunk = 256 << 10;
inline constexpr std::chrono::nanoseconds kSnapshotAnswerMax = std::chrono::hours(1);

class SnapshotSender : public net::ResponseSink {
 public:
  // `done` is called once, with what went wrong or nothing, and may destroy this. `urls` outlives
  // this.
  using Done = absl::AnyInvocable<void(const std::string& failure)>;
  SnapshotSender(const LinkContext& context,
                 raft::Message message,
                 OutgoingImage image,
                 UrlPicker& urls,
                 Done done);
  ~SnapshotSender() override;

  void OnHead(int status, const net::Headers& headers) override;
  void OnBody(std::string_view bytes) override;
  void OnDrained() override;
  void OnEnd(const net::Ended& ended) override;

 private:
  struct Source;
  void AskForForm();
  void Begin(ImageForm form);
  void ReadNext();
  void Finish(std::string failure);

  const LinkContext& context_;
  const raft::Message message_;
  UrlPicker& urls_;
  Done done_;
  OutgoingImage offered_;  // until the form is known
  const std::shared_ptr<Source> source_;
  const std::unique_ptr<SnapshotMetrics> metrics_;
  const MonoTime began_;
  uint64_t offset_ = 0;  // of the image: all before it was written to the exchange
  net::Url url_;
  int status_ = 0;
  std::string answer_;
  std::unique_ptr<net::Exchange> exchange_;
  net::LoopTimer start_;
  net::LoopTimer answer_deadline_;
  PoolRunner disk_;
};

}  // namespace mainstay::transport
