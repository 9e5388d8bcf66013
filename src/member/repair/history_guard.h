// HistoryGuard determines this member's history ID and rejects peers that belong to a different
// history. A history is one unbroken sequence of committed writes, and a restore starts a new one.
// The guard keeps a member that was left out of a restore from undoing that restore.
//
// A member gets its history ID in one of these ways:
//   - An initial member of a bootstrapped or restored cluster derives it from the first Raft entry
//     in which any member publishes its client URLs. This requires only a quorum.
//   - With --force-new-cluster, the member generates a random ID (member/datadir/boot.cc).
//   - Any other member adopts the history ID of a peer once it follows a leader.
//   - If all peers respond that they have no history ID, the member with the lowest member ID
//     generates one. This happens after a takeover from etcd and after an upgrade from 0.1.0.
//
// Peers exchange claims (history_claim.h) whenever they open a stream or send a request. etcd sends
// no claim, so the guard builds one from that peer's member list when needed.
//
// Threads     Tick() and MayPublish() run on the timer thread, and BeforePublishEntry() runs on the
//             apply thread. The other methods are thread-safe.
// Limits      The guard remembers at most kPeersMax peers that are not members. It has at most one
//             request of each type in flight to each peer.
// Sources     docs/backups/histories.md and decision D100.
#pragma once

#include <atomic>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/metrics.h"
#include "base/common/mutex.h"
#include "base/common/status.h"
#include "base/env/file_system.h"
#include "base/env/random.h"
#include "member/datadir/history_file.h"
#include "member/repair/history_claim.h"
#include "member/repair/query_members.h"
#include "member/state/shared_state.h"
#include "member/transport/peers.h"
#include "store/membership/cluster.h"

namespace mainstay::server {

class HistoryGuard {
 public:
  struct Params {
    Clock& clock;
    Random& random;  // Used only by the constructor.
    MetricRegistry& metrics;
    FileSystem& files;
    WorkPool& pool;  // Must be closed before this object is destroyed.
    SharedState& shared;
    const membership::Cluster& cluster;
    transport::Peers* peers;  // Null if this member has no peer port.
    MemberId self;
    std::string member_dir;
    StoredHistory stored;  // The contents of the history file at startup.
  };
  explicit HistoryGuard(Params params);

  // Returns this member's history as currently known. Its ID changes at most once, from 0 to the
  // final value.
  History history() const;

  // ---- Determining the history ID

  // Adopts or generates a history ID, saves the history file, and queries the peers again if any is
  // rejected. Does not block. `ready` is true once this member has published its client URLs since
  // startup.
  void Tick(MonoTime now, bool ready);
  // Returns true if this member may propose its client URLs. A restored member must first record in
  // the history file that it is in use, so its first call starts that write and returns false.
  bool MayPublish();
  // Must be called before applying an entry that publishes a member's client URLs. If this is the
  // first such entry of the history, the call derives the history ID and blocks until the history
  // file is written.
  void BeforePublishEntry(std::string_view entry);

  // ---- Admitting peers

  // Returns the claim to send to `peer`.
  std::string ClaimFor(MemberId peer) const;
  // Decides whether to admit `peer`, given its claim, which is empty if the peer sent none. Returns
  // FailedPrecondition with a message for the operator if the peer belongs to another history.
  // Returns Unavailable if the guard must first fetch the peer's member list.
  Status Admit(MemberId peer, std::string_view claim);
  // Returns true if the latest decision on `peer` was not to admit it. Takes no lock while all
  // peers are admitted.
  bool Refuses(MemberId peer) const;
  // Decides whether a snapshot from `peer` at `index` and `revision` may replace the store. A
  // healthy store may go back to a lower revision only if the sender has the same history ID.
  // Otherwise this returns FailedPrecondition, and the peer stays rejected until it presents that
  // ID.
  Status AdmitSnapshot(MemberId peer, Index index, int64_t revision);
  // Returns the response to `peer`'s request for kHistoryPath, which is this member's claim.
  std::string Respond(MemberId peer);

 private:
  static constexpr size_t kPeersMax = 64;
  struct Peer {
    // The latest claim. For a peer that sends none, it is built from the peer's member list.
    std::optional<HistoryClaim> claim;
    bool sends_claims = false;
    // True if the peer is known to belong to this history, even if the applied membership does not
    // show that yet.
    bool vouched = false;
    // The history ID that the peer had when it was found to belong to another history. It is
    // remembered because the evidence is gone once this member starts serving.
    uint64_t foreign_id = 0;
    bool sent_older_store = false;
    Status verdict;
    MonoTime heard_at{0};
    MonoTime next_warning{0};
  };

  bool AwaitsId(const membership::View& view) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  Service ServiceOf(MemberId peer, const membership::View& view) const
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  HistoryClaim OwnClaim(MemberId peer) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  Peer& Remember(MemberId id) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  // Forgets non-members that have been silent, and checks again the peers that were admitted
  // without evidence. Returns the peers to query in this round.
  std::vector<MemberId> ReviewPeers(MonoTime now, bool ready) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  void CountRefusals() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  Status AdmitLocked(MemberId id, std::string_view claim) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  Status Judge(MemberId id, Peer& peer) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  Status Refusal(MemberId id, const Peer& peer, std::string_view reason) const
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  void SetVerdict(MemberId id, Peer& peer, Status verdict) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  // Returns the history of an admitted peer that has an ID, preferring the leader's.
  const History* OfferedHistory() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  void SetHistory(History history) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  void ShowHistory() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);

  void Query(const std::vector<MemberId>& peers,
           const char* path,
           absl::AnyInvocable<void(std::vector<MemberResponse>)> then);
  void GenerateIdIf(bool nobody_has_one);
  void OnClaims(const std::vector<MemberResponse>& responses, bool may_generate);
  void OnMemberLists(const std::vector<MemberResponse>& responses);
  void SaveLater();
  void Save();

  const Params p_;
  const uint64_t generated_id_;  // The random history ID to use if this member has to generate one.
  Gauge& refused_gauge_;
  std::atomic<size_t> refused_count_{0};
  std::atomic<bool> saving_{false};
  Mutex file_mu_;  // Held while the history file is written. Acquire it before `mu_`.

  mutable Mutex mu_;
  StoredHistory stored_ ABSL_GUARDED_BY(mu_);
  StoredHistory saved_ ABSL_GUARDED_BY(mu_);  // The current contents of the history file.
  std::map<MemberId, Peer> peers_ ABSL_GUARDED_BY(mu_);
  // True if no member had published its client URLs when this process started.
  bool began_here_ ABSL_GUARDED_BY(mu_) = false;
  bool publishing_ ABSL_GUARDED_BY(mu_) = false;
  bool querying_claims_ ABSL_GUARDED_BY(mu_) = false;
  bool querying_members_ ABSL_GUARDED_BY(mu_) = false;
  // True if a member with a lower member ID has requested claims since this member last did. That
  // member then generates the history ID.
  bool outranked_ ABSL_GUARDED_BY(mu_) = false;
  bool was_ready_ ABSL_GUARDED_BY(mu_) = false;
  MonoTime next_stranger_warning_ ABSL_GUARDED_BY(mu_){0};
  MonoTime next_round_ ABSL_GUARDED_BY(mu_){0};
};

}  // namespace mainstay::server
