// server::StoreRepair: finds out whether this member's store is faulty, and has it replaced. It
// drives the store's half of RepairState (member/state/repair_state.h).
//
//   compares   Once a second, if anything was applied, it compares the state hash (state_hash.h)
//              and the hashes at the newest compactions with those of the others. A member that
//              differs from a quorum of voters that agree is wrong, and finds that out by itself.
//   waits      Read errors are no damage, and may hit all members at once. A store that stays
//              unreadable is given up only by a follower, and only while another voter can read its
//              own. A leader hands over first. So the last leader always keeps its store.
//   fences     A faulty store serves neither reads nor writes. Its member hands over if it leads,
//              and does not lead again. Its log is whole: it keeps taking entries and voting.
//   replaces   It asks the leader, or else another member, for a store. That arrives as a snapshot
//              does and replaces the faulty one (SnapshotTraffic::SwitchStore()).
//
// Role        Fed by the housekeeper's clock, by the engine's errors and by other members' answers.
// Invariants  I1 no member is fenced without a quorum against it: instead the alarm CORRUPT is
//                raised, which stops writes until the operator has decided.
//             I2 the store is marked on disk (data_dir.h). A divergence outlasts a restart. For
//                any other fault, the next start checks all files again.
// Threads     Tick(): "timer". Diverged(), MustEnd(): any; the latter touches the disk.
// Errors      A member that is alone cannot be helped and ends, saying what to do.
// Limits      One comparison at a time. Stores that go bad again within an hour are replaced at
//             ever longer intervals, up to an hour.
#pragma once

#include <atomic>
#include <chrono>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "base/common/metrics.h"
#include "base/common/mutex.h"
#include "base/common/status.h"
#include "base/env/clock.h"
#include "base/env/executor.h"
#include "base/env/file_system.h"
#include "member/apply/state_hash.h"
#include "member/datadir/store_registry.h"
#include "member/repair/query_members.h"
#include "member/state/shared_state.h"
#include "store/membership/cluster.h"

namespace mainstay::server {

// GET: the answerer's StateFacts. POST: "give me a store of this index or behind", StoreRequest.
inline constexpr char kStateHashPath[] = "/mainstay/state-hash";
inline constexpr char kStorePath[] = "/mainstay/store";

struct StoreRequest {
  MemberId member;
  Index at;
};
std::string EncodeStoreRequest(const StoreRequest& request);
std::optional<StoreRequest> DecodeStoreRequest(std::string_view bytes);

class StoreRepair {
 public:
  struct Params {
    Clock& clock;
    MetricRegistry& metrics;
    FileSystem& files;
    WorkPool& pool;
    SharedState& shared;
    const membership::Cluster& cluster;
    StoreRegistry& stores;
    transport::Peers* peers;  // null: this member is alone
    MemberId self;
    std::string member_dir;
    std::string fault;            // found at the start; empty: none
    std::function<bool()> ready;  // all that was committed before this start is applied
    std::function<StateFacts()> facts;
    std::function<bool()> receiving;  // a store has come and is being loaded
    std::function<void(absl::AnyInvocable<void(bool)> done)> hand_over;
    std::function<bool()> alarm_raised;         // CORRUPT, for any member
    std::function<void(MemberId)> raise_alarm;  // CORRUPT; 0: it is not known who
  };
  explicit StoreRepair(Params params);

  void Tick(MonoTime now);
  // Another check found that a quorum holds a different state than this member. `reason` begins
  // with kDivergedFaultPrefix. Any thread.
  void Diverged(const std::string& reason) { Fence(RepairEvent::kStoreDiverged, reason); }
  // The store cannot be written any more, and this member is about to end. If others can help, the
  // next start checks all files, and gets another store from them if one is bad.
  void MustEnd(const Status& status);

  static constexpr std::chrono::nanoseconds kAskTimeout = std::chrono::seconds(2);
  // How long reads must keep failing, after DiskRetry has given up, before the store is replaced.
  static constexpr std::chrono::nanoseconds kUnreadableMax = std::chrono::seconds(5);
  // Attempts of a diverged leader to hand over before it steps down without a successor.
  static constexpr int kHandOversMax = 5;
  // Comparisons in a row without a quorum for any side, before the alarm is raised: a member that
  // was away may decide it.
  static constexpr int kUndecidedMax = 10;

 private:
  std::vector<MemberId> Others() const;
  // Returns true while reads of the store fail.
  bool WatchReadErrors(MonoTime now);
  void GiveUpUnreadableStore(const std::vector<MemberResponse>& answers, const std::string& reason);
  void Compare();
  void Judge(const std::vector<MemberResponse>& answers);
  void Decide(const HashVerdict& verdict, const membership::View& cluster);
  void Fence(RepairEvent fault, const std::string& reason);
  void HandOverLeadership();
  void StopLeading();
  void MarkOnDisk();
  void CopyMembers(MonoTime now);
  void AskForStore(MonoTime now);
  void OnStoreAnswer(MemberId from, const StatusOr<transport::CallResponse>& answer);

  Params p_;
  std::atomic<bool> comparing_{false};
  std::atomic<uint64_t> agreed_at_{0};  // the index at which all others were last equal
  std::atomic<int> undecided_{0};       // comparisons in a row
  std::atomic<size_t> next_helper_{0};  // 0: the leader
  std::atomic<bool> copying_{false};
  std::atomic<bool> copy_failed_{false};  // the last one
  std::atomic<bool> marked_{false};       // the present fault is on disk
  std::atomic<bool> handing_over_{false};
  std::atomic<int> hand_overs_{0};  // because of the present fault
  Mutex mu_;
  std::string reason_ ABSL_GUARDED_BY(mu_);
  // ---- "timer"
  std::shared_ptr<const membership::View> copied_;
  MonoTime next_copy_{0};  // after a failure
  bool was_faulty_ = false;
  MonoTime give_up_at_ = kNever;  // if reads still fail then; kNever while they succeed
  MonoTime fenced_at_ = kNever;   // the last time
  std::chrono::nanoseconds pause_{0};
  MonoTime next_ask_{0};
  MonoTime next_warning_{0};
  // ---- metrics
  Gauge& faulty_;
  Gauge& unreadable_;
  Counter& replaced_;
  Counter& comparisons_;
  Counter& differences_;
};

}  // namespace mainstay::server
