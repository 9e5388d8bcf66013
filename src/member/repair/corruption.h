// server::CorruptionMonitor: does this member's history hash to what the others' do?
//
//   at start     gate InitialCorruptCheck: a member that was there before catches up with the leader,
//                compares itself with its peers, and is not ready until it has. If a quorum of them
//                agrees on another history, it gets theirs (store_repair.h). If a quorum agrees with
//                it, it passes. Any other mismatch ends it. A round that decides nothing is
//                repeated, up to `kStartRoundsMax` times.
//   periodic     --corrupt-check-time: the leader compares every peer with itself.
//   compaction   gate CompactHashCheck: the leader compares what each member hashed to at the same
//                compactions; the majority says who is wrong.
//
// Role        Decides by clock on "timer"; hashes on the pool; asks peers for GET /members/hashkv;
//             raises CORRUPT alarms through the log.
// Invariants  I1 one round of a kind at a time.
//             I2 only hashes at the same revision over the same compacted revision are held against
//                each other: members compact at their own pace.
// Threads     Tick(): "timer". Answers come on any thread and are taken one at a time.
// Errors      A peer that does not answer, is behind, or has compacted further is left out and
//             named in the log; it is no mismatch.
// Limits      One question to each peer at a time, `kAskTimeout` each. Where a peer must read its
//             whole store, it also gets `kPeerSlowness` times as long as that took here.
// Sources     etcd: server/etcdserver/corrupt.go for what is compared and the log lines that
//             operators look for.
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

// What a member answers to "how does your history hash at this revision?".
struct PeerHashResponse {
  Error error = Error::kOk;  // kCompacted, kFutureRev; else it gave no usable answer
  mvcc::ReadView::KvHash hash{};
  int64_t revision = 0;  // its newest, when it answered
  friend bool operator==(const PeerHashResponse& a, const PeerHashResponse& b) {
    return a.error == b.error && a.revision == b.revision && a.hash.hash == b.hash.hash &&
           a.hash.compact_revision == b.hash.compact_revision &&
           a.hash.hash_revision == b.hash.hash_revision;
  }
};

// The body of GET /members/hashkv; nullopt if it is none.
std::optional<PeerHashResponse> ParseHashAnswer(const transport::CallResponse& answer);

class CorruptionMonitor {
 public:
  using HashThen = absl::AnyInvocable<void(PeerHashResponse)>;
  struct Params {
    const Options& options;
    Clock& clock;
    SharedState& shared;
    const membership::Cluster& cluster;
    transport::Peers* peers;  // null: this member is alone
    MemberId self;
    bool was_initialised = false;  // the member had a log when it started
    // This member's hash at a revision (0 = newest); the continuation comes once, on any thread.
    std::function<void(int64_t revision, HashThen then)> hash;
    // What was hashed at the newest compactions, newest first.
    std::function<std::vector<mvcc::ReadView::KvHash>()> compactions;
    // `then` once everything acknowledged before is applied here; false: no leader said so.
    std::function<void(absl::AnyInvocable<void(bool)> then)> barrier;
    std::function<void(MemberId)> raise_alarm;  // CORRUPT; member 0: it is not known who
    // This member's store is not what a quorum of the others has.
    std::function<void(const std::string& reason)> diverged;
  };
  explicit CorruptionMonitor(Params params);

  void Tick(MonoTime now);
  // False while the check at start has to come or is under way: the member does not say that it is
  // ready.
  bool start_checked() const { return start_checked_.load(std::memory_order_acquire); }

  static constexpr std::chrono::nanoseconds kAskTimeout = std::chrono::seconds(5);
  static constexpr int kPeerSlowness = 4;
  static constexpr int kStartRoundsMax = 5;

 private:
  struct PeerAnswer {
    MemberId id;
    PeerHashResponse answer;
  };
  using Answers = std::vector<PeerAnswer>;
  // Asks all other members at once; those that do not answer come with kTimeout.
  void AskPeers(int64_t revision,
                std::chrono::nanoseconds own_hash_took,
                absl::AnyInvocable<void(Answers)> then);
  // Asks all other members for a hash that can be compared with `own`, this member's newest.
  void AskPeersAbout(const PeerHashResponse& own,
                     std::chrono::nanoseconds own_hash_took,
                     absl::AnyInvocable<void(Answers)> then);

  // How the peers' hashes compare with this member's.
  struct Tally {
    size_t compared = 0;
    size_t mismatches = 0;
    bool confirmed = false;  // a quorum of voters has this member's hash
    bool outvoted = false;   // a quorum of voters agrees on another hash
  };
  void CheckAtStart();
  Tally TallyStart(const PeerHashResponse& own, const Answers& peers) const;
  void JudgeStart(const PeerHashResponse& own, const Answers& peers);
  void CheckPeriodically();
  void JudgePeriodic(const PeerHashResponse& before, const PeerHashResponse& after, const Answers& peers);
  void CheckCompactions();
  void CheckCompaction(std::vector<mvcc::ReadView::KvHash> hashes, size_t at);
  // True if every peer was compared.
  bool JudgeCompaction(const mvcc::ReadView::KvHash& own, const Answers& peers);
  bool Due(MonoTime* at, std::chrono::nanoseconds every, MonoTime now) const;

  Params p_;
  std::atomic<bool> start_checked_;
  std::atomic<bool> start_running_{false};
  std::atomic<int> start_rounds_{0};
  std::atomic<bool> periodic_running_{false};
  std::atomic<bool> compaction_running_{false};
  std::atomic<int64_t> compaction_checked_{0};  // the newest compaction that all members agreed on
  // ---- "timer"
  MonoTime next_periodic_;
  MonoTime next_compaction_;
};

}  // namespace mainstay::server
