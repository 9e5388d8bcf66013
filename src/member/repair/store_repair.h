// StoreRepair detects that this member's store is faulty and replaces it with a copy from another
// member. It drives the store phase of RepairState (member/state/repair_state.h).
//
// Divergence: once a second, if any entry was applied, the member compares its state hash
// (member/apply/state_hash.h) and its recent compaction hashes with those of its peers. If a quorum
// of voters agrees on a different result, the member declares its own store faulty.
//
// Read errors: a read error does not prove that the store is damaged, and may affect all members at
// once. A member therefore abandons an unreadable store only if it is a follower and another
// voter's store is readable. A leader must transfer leadership first, so at least one member always
// keeps its store.
//
// Fencing: a member with a faulty store serves neither reads nor writes, and gives up leadership.
// Its Raft log is intact, so it continues to accept entries and to vote.
//
// Replacement: the member requests a store from the leader, or else from another member. The store
// arrives as a snapshot and is installed by SnapshotTraffic::SwitchStore().
//
// Role        The class reacts to periodic Tick() calls, to errors of the store and to responses
//             from peers.
// Invariants  I1 A member is fenced for divergence only if a quorum contradicts it. Without a
//                quorum, the CORRUPT alarm is raised instead, which stops writes until the operator
//                intervenes.
//             I2 A faulty store is marked on disk (member/datadir/data_dir.h). A diverged store is
//                still faulty after a restart. For any other fault, the next startup verifies all
//                files again.
// Threads     Tick() runs on the timer thread. Any thread may call Diverged() and
//             OnFatalStoreError(). OnFatalStoreError() does disk I/O.
// Errors      The only member of a cluster cannot be repaired. It exits with instructions for the
//             operator.
// Limits      One comparison runs at a time. If the store becomes faulty again within an hour, the
//             replacement is delayed with exponential backoff of up to an hour.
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

// A GET on this path of a peer URL returns hashes of the member's recent state (a HashSummary).
// Members compare these hashes to detect divergence.
inline constexpr char kStateHashPath[] = "/mainstay/state-hash";
// A member with a faulty store POSTs a StoreRequest to this path of a peer URL, to get a copy of
// the peer's store.
inline constexpr char kStorePath[] = "/mainstay/store";

// A request for a copy of a peer's store, sent by a member whose own store is damaged or has
// diverged. `member` is the requester. `at` is the requester's applied index, which the copy must
// have reached so that the requester's state does not move backward.
struct StoreRequest {
  MemberId member;
  Index at;
};
// Serializes `request` in the protobuf wire format.
std::string EncodeStoreRequest(const StoreRequest& request);
// Parses the result of EncodeStoreRequest(). Returns nullopt if it is malformed.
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
    transport::Peers* peers;  // Null if the member runs without a peer transport.
    MemberId self;
    std::string member_dir;
    std::string fault;  // Why the store was found faulty at startup. Empty if it is healthy.
    // Returns true once all entries committed before startup are applied.
    std::function<bool()> ready;
    std::function<HashSummary()> summary;
    std::function<bool()> receiving;  // Returns true while a snapshot is being received or loaded.
    std::function<void(absl::AnyInvocable<void(bool)> done)> hand_over;
    std::function<bool()> alarm_raised;  // Returns true if any member has a CORRUPT alarm.
    // Raises a CORRUPT alarm for the given member. ID 0 means that the corrupt member could not be
    // identified.
    std::function<void(MemberId)> raise_alarm;
  };
  explicit StoreRepair(Params params);

  // If the store is healthy, checks it for read errors and for divergence from the other members.
  // If the store is faulty, takes the next step toward replacing it with a peer's copy. Does not
  // block.
  void Tick(MonoTime now);
  // Takes the store out of service and starts replacing it. CorruptionMonitor calls this when a
  // quorum has different data than this member. `reason` must begin with kDivergedFaultPrefix.
  void Diverged(const std::string& reason) { Fence(RepairEvent::kStoreDiverged, reason); }
  // Called when a write to the store has failed and the member is about to exit. If the cluster has
  // other members, records on disk that the store may be damaged. The next startup then verifies
  // all files and replaces the store if any file is damaged.
  void OnFatalStoreError(const Status& status);

  static constexpr std::chrono::nanoseconds kRequestTimeout = std::chrono::seconds(2);
  // If reads from the store keep failing for this long, the store is replaced with a peer's copy. A
  // read counts as failed only after its immediate retries (see DiskRetry) have failed too.
  static constexpr std::chrono::nanoseconds kUnreadableMax = std::chrono::seconds(5);
  // A leader whose store has diverged tries this many times to transfer leadership. Then it steps
  // down without a successor.
  static constexpr int kHandOversMax = 5;
  // The leader raises the CORRUPT alarm after this many consecutive hash comparisons in which no
  // majority of the members agrees. The delay gives an unreachable member time to return and break
  // the tie.
  static constexpr int kUndecidedMax = 10;

 private:
  std::vector<MemberId> Others() const;
  // Tracks read errors of the store and reacts if they persist. Returns true while reads fail.
  bool WatchReadErrors(MonoTime now);
  void GiveUpUnreadableStore(const std::vector<MemberResponse>& responses,
                             const std::string& reason);
  void Compare();
  void Judge(const std::vector<MemberResponse>& responses);
  void Decide(const HashVerdict& verdict, const membership::View& cluster);
  void Fence(RepairEvent fault, const std::string& reason);
  void HandOverLeadership();
  void StopLeading();
  void MarkOnDisk();
  void CopyMembers(MonoTime now);
  void RequestReplacementStore(MonoTime now);
  void OnStoreResponse(MemberId from, const StatusOr<transport::CallResponse>& result);

  Params p_;
  std::atomic<bool> comparing_{false};
  // The most recent applied index at which all members reported the same hash of their state. No
  // new comparison starts until this member applies another entry.
  std::atomic<uint64_t> agreed_at_{0};
  // Number of consecutive hash comparisons in which no majority of the members agreed.
  std::atomic<int> undecided_{0};
  // Selects the peer from which this member requests a copy of the store. 0 selects the leader.
  // Each failed request increments the value, which selects the next peer.
  std::atomic<size_t> next_helper_{0};
  std::atomic<bool> copying_{false};
  // True if the last attempt of CopyMembers() to save the member list failed.
  std::atomic<bool> copy_failed_{false};
  std::atomic<bool> marked_{false};  // True once a marker file records that the store is faulty.
  std::atomic<bool> handing_over_{false};
  // Number of leadership transfers that were attempted since the store became faulty.
  std::atomic<int> hand_overs_{0};
  Mutex mu_;
  std::string reason_ ABSL_GUARDED_BY(mu_);
  // ---- Used only on the timer thread
  std::shared_ptr<const membership::View> copied_;
  MonoTime next_copy_{0};  // When CopyMembers() retries after it failed to save the member list.
  bool was_faulty_ = false;
  // The time at which the store may be declared faulty if reads still fail. kNever while reads
  // succeed.
  MonoTime give_up_at_ = kNever;
  MonoTime fenced_at_ = kNever;  // The time at which this member last began to replace its store.
  std::chrono::nanoseconds pause_{0};
  MonoTime next_request_{0};
  MonoTime next_warning_{0};
  // ---- Metrics
  Gauge& faulty_;
  Gauge& unreadable_;
  Counter& replaced_;
  Counter& comparisons_;
  Counter& differences_;
};

}  // namespace mainstay::server
