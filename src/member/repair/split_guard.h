// SplitGuard applies the rules of split_rules.h to a running member. The peer transport reports
// each server that disagrees with this member about the cluster. The guard surveys those servers,
// and stops the member if the rules say so. In a healthy cluster it does nothing.
//
// A founder cannot tell its first start from a start after the loss of its disk, and knows no peer
// to ask. Former peers keep dialing it, however. So the guard keeps a founder from serving until
// they have had the time to do so (Options::founder_wait). A member that was restored waits
// in the same way, because its former peers may still have a quorum.
//
// Threads     The guard runs on its own thread, which waits for peers and for the disk. The Notice
//             methods and MayPublish() are thread-safe and do not block.
// Limits      The guard remembers at most kCallersMax URLs of servers that are not members, and
//             surveys once per second. A new URL brings the next survey forward.
// Sources     docs/concepts/one-cluster.md.
#pragma once

#include <atomic>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "base/common/log_limit.h"
#include "base/common/mutex.h"
#include "member/context/context.h"
#include "member/datadir/split_marks.h"
#include "member/repair/host.h"
#include "member/repair/lineage_guard.h"
#include "member/repair/log_repair.h"
#include "member/repair/survey.h"

namespace mainstay::member {

class SplitGuard : public Task {
 public:
  SplitGuard(const Context& context,
             const RepairHost& host,
             LineageGuard& lineage,
             const LogRepair& log,
             const PeerGetter& get_from_peer);

  // Reports Raft traffic from a server that is not a member. `urls` are the peer URLs that the
  // server gave for itself, and `same_cluster` says whether it gave this member's cluster ID.
  void NoticeCaller(const std::vector<std::string>& urls, bool same_cluster);
  // Reports that the server at `urls`, the peer URLs of a member, has turned this member away.
  void NoticeRefusal(const std::vector<std::string>& urls, Contact contact) {
    Notice(contact, urls);
  }
  // Returns false while the member must not begin to serve clients.
  bool MayPublish() const { return !holding_.load(); }
  // Lets the next start rejoin the cluster, if the guard has stopped the member for that purpose.
  // REQUIRES: All tasks have stopped, so that no write can arrive anymore.
  void OnStopped();

  Waker& waker() { return waker_; }
  bool RunOnce() override;
  bool HasMore() const override { return false; }
  MonoTime NextWake() const override;

 private:
  static constexpr size_t kCallersMax = 16;
  using Lead = std::pair<Contact, std::string>;  // How a server was noticed, and its peer URL.

  struct Meeting {
    MonoTime forget_at;
    bool was_serving;  // True if IsServing() held at the first contact, with a leader ever since.
  };
  using Leads = std::map<Lead, Meeting>;

  bool IsServing() const;
  // Returns true if this member is about to serve for the first time, as a founder or restored.
  bool BeginsLineage() const;
  void Notice(Contact contact, const std::vector<std::string>& urls);
  // Returns the servers to survey, or nullopt if no survey is due.
  std::optional<Leads> BeginRound(MonoTime now);
  OwnSide DescribeSelf() const;
  Survey AskAll(const Leads& leads);
  void ContinueFounding(MonoTime round_began, Position position);
  void StopMember(const OwnSide& own, const Survey::Decision& decision);

  const Context& c_;
  const RepairHost& host_;
  LineageGuard& lineage_;
  const LogRepair& log_;
  const PeerGetter& get_from_peer_;
  Waker waker_;
  bool founding_;  // True while this member waits for former peers.
  std::atomic<bool> holding_;
  MonoTime founding_until_ = kNever;
  LogLimit warnings_{std::chrono::seconds(10)};
  std::optional<SplitMark> rejoin_;  // The mark that OnStopped() writes.

  mutable Mutex mu_;
  Leads leads_ ABSL_GUARDED_BY(mu_);
  // Until this time, a caller with this member's cluster ID counts as present.
  MonoTime called_until_ ABSL_GUARDED_BY(mu_){0};
  MonoTime next_round_ ABSL_GUARDED_BY(mu_){0};
};

}  // namespace mainstay::member
