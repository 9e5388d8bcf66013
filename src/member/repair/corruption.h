// CorruptionMonitor implements etcd's three corruption checks, which compare HashKV results between
// members. Mainstay's own continuous check is in store_repair.h.
//
// The initial check is enabled by the feature gate InitialCorruptCheck. A restarted member catches
// up with the leader and compares its hash with its peers' hashes before it becomes ready. It
// passes if a quorum has the same hash. If a quorum agrees on a different hash, the member replaces
// its store. Any other mismatch is fatal. An inconclusive round is repeated, up to kStartRoundsMax
// rounds.
//
// The periodic check is enabled by --corrupt-check-time. The leader compares each peer's hash with
// its own.
//
// The compaction check is enabled by the feature gate CompactHashCheck. The leader compares the
// hashes that the members computed at the same compaction. Members that differ from the majority
// are considered corrupt.
//
// Role        The timer thread starts the checks, and hashes are computed on the pool. Peers are
//             queried with GET /members/hashkv. CORRUPT alarms are raised through Raft.
// Invariants  I1 At most one round of each check runs at a time.
//             I2 Two different hashes count as a mismatch only if both their revision and their
//                compact revision are equal, because members compact at different times.
// Threads     Tick() runs on the timer thread. Callbacks run on any thread, but one at a time for
//             each check.
// Errors      A peer that does not respond, lags behind or has compacted further is skipped with a
//             warning. This does not count as a mismatch.
// Limits      Each check has at most one request in flight to each peer, with a timeout of
//             kRequestTimeout. If the peer must read its whole store, the timeout is extended by
//             kPeerSlowness times the duration of this member's own hash.
// Sources     The comparisons and the log messages follow etcd, server/etcdserver/corrupt.go.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "base/common/mutex.h"
#include "base/common/status.h"
#include "base/env/clock.h"
#include "member/state/options.h"
#include "member/state/shared_state.h"
#include "member/transport/peers.h"
#include "store/membership/cluster.h"
#include "store/mvcc/store.h"

namespace mainstay::server {

// A member's response to a request for its hash at a revision.
struct PeerHashResponse {
  // kOk if `hash` is valid. kCompacted or kFutureRev if the member does not have the requested
  // revision. Any other error means that the member sent no usable response.
  Error error = Error::kOk;
  mvcc::ReadView::KvHash hash{};
  int64_t revision = 0;  // The member's current revision at the time of the response.
  friend bool operator==(const PeerHashResponse& a, const PeerHashResponse& b) {
    return a.error == b.error && a.revision == b.revision && a.hash.hash == b.hash.hash &&
           a.hash.compact_revision == b.hash.compact_revision &&
           a.hash.hash_revision == b.hash.hash_revision;
  }
};

// Parses a response to GET /members/hashkv. Returns nullopt unless the response holds a hash or
// reports a compacted or future revision.
std::optional<PeerHashResponse> ParseHashResponse(const transport::CallResponse& result);

class CorruptionMonitor {
 public:
  using HashThen = absl::AnyInvocable<void(PeerHashResponse)>;
  struct Params {
    const Options& options;
    Clock& clock;
    SharedState& shared;
    const membership::Cluster& cluster;
    transport::Peers* peers;  // Null if the member runs without a peer transport.
    MemberId self;
    // True if the member had a WAL at startup. A new member has no data, so it skips the initial
    // check.
    bool was_initialized = false;
    // Computes this member's hash at `revision`, or at the current revision for 0. Calls `then`
    // once, on any thread.
    std::function<void(int64_t revision, HashThen then)> hash;
    // Returns the store hashes that this member computed at its most recent compactions, newest
    // first.
    std::function<std::vector<mvcc::ReadView::KvHash>()> compactions;
    // Runs a read barrier (Raft's ReadIndex). Calls `then` with true once all previously
    // acknowledged writes are applied on this member, or with false if the barrier failed.
    std::function<void(absl::AnyInvocable<void(bool)> then)> barrier;
    // Raises a CORRUPT alarm for the given member. ID 0 means that the corrupt member could not be
    // identified.
    std::function<void(MemberId)> raise_alarm;
    // Called when a quorum of voters agrees on a hash that differs from this member's hash.
    std::function<void(const std::string& reason)> diverged;
  };
  explicit CorruptionMonitor(Params params);

  // Starts the checks that are due. Does not block.
  void Tick(MonoTime now);
  // Returns true once the initial corruption check has finished, or if that check is disabled.
  // Until then, the member does not report itself ready.
  bool start_checked() const { return start_checked_.load(std::memory_order_acquire); }

  static constexpr std::chrono::nanoseconds kRequestTimeout = std::chrono::seconds(5);
  static constexpr int kPeerSlowness = 4;
  static constexpr int kStartRoundsMax = 5;

 private:
  struct PeerResponse {
    MemberId id;
    PeerHashResponse result;
  };
  using PeerResponses = std::vector<PeerResponse>;
  // Requests the hash at `revision` from all other members in parallel. A member that does not
  // respond is reported with kTimeout.
  void QueryPeers(int64_t revision,
                  std::chrono::nanoseconds own_hash_took,
                  absl::AnyInvocable<void(PeerResponses)> then);
  // Requests a hash from every other member, for comparison with `own`. `own` is this member's hash
  // at its current revision.
  void QueryComparableHashes(const PeerHashResponse& own,
                             std::chrono::nanoseconds own_hash_took,
                             absl::AnyInvocable<void(PeerResponses)> then);

  // How the peers' hashes compare with this member's.
  struct Tally {
    size_t compared = 0;
    size_t mismatches = 0;
    bool confirmed = false;  // A quorum of voters has this member's hash.
    bool outvoted = false;   // A quorum of voters agrees on a different hash.
  };
  void CheckAtStart();
  Tally TallyStart(const PeerHashResponse& own, const PeerResponses& peers) const;
  void JudgeStart(const PeerHashResponse& own, const PeerResponses& peers);
  void CheckPeriodically();
  void JudgePeriodic(const PeerHashResponse& before,
                     const PeerHashResponse& after,
                     const PeerResponses& peers);
  void CheckCompactions();
  void CheckCompaction(std::vector<mvcc::ReadView::KvHash> hashes, size_t at);
  // Compares the hashes that the members computed at one compaction, and raises alarms for
  // mismatches. Returns true if the result is conclusive: every peer was compared, or a mismatch
  // was found.
  bool JudgeCompaction(const mvcc::ReadView::KvHash& own, const PeerResponses& peers);
  bool Due(MonoTime* at, std::chrono::nanoseconds every, MonoTime now) const;

  Params p_;
  std::atomic<bool> start_checked_;
  std::atomic<bool> start_running_{false};
  std::atomic<int> start_rounds_{0};
  std::atomic<bool> periodic_running_{false};
  std::atomic<bool> compaction_running_{false};
  // The revision of the newest compaction whose hashes were compared with a conclusive result.
  // Compactions up to this revision are not checked again.
  std::atomic<int64_t> compaction_checked_{0};
  // ---- Used only on the timer thread
  MonoTime next_periodic_;
  MonoTime next_compaction_;
};

}  // namespace mainstay::server
