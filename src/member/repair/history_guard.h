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
// Whenever a member opens a stream or sends a request to a peer, it describes its history in a
// HistoryClaim (history_claim.h). An etcd peer sends no HistoryClaim, so the guard builds one from
// that peer's member list when needed.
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
    // Runs jobs that use this object. Close the pool before destroying this object.
    WorkPool& pool;
    SharedState& shared;
    const membership::Cluster& cluster;
    transport::Peers* peers;  // Null if the member runs without a peer transport.
    MemberId self;
    std::string member_dir;
    // The contents of the history file (which records this member's history ID) at startup.
    StoredHistory stored;
  };
  explicit HistoryGuard(Params params);

  // Returns this member's cluster history, which identifies the sequence of writes since the
  // cluster was created or last restored. The history ID is 0 until the member has learned it, and
  // never changes afterward.
  History history() const;

  // ---- Determining the history ID

  // Does the periodic work, without blocking. Obtains a history ID if this member has none, and
  // saves any change to disk. While any peer is rejected, queries the peers again. `ready` is true
  // once this member has published its client URLs since startup.
  void Tick(MonoTime now, bool ready);
  // Returns true if this member may publish its client URLs through Raft. A member that was just
  // restored from a snapshot must first record on disk that it is now in use. The first call starts
  // that write, and the method returns false until the write has finished.
  bool MayPublish();
  // Must be called before applying a Raft entry that publishes a member's client URLs. The first
  // such entry after a bootstrap or restore determines the cluster's history ID. For that entry,
  // this method computes the ID and blocks until the ID is saved on disk.
  void BeforePublishEntry(std::string_view entry);

  // ---- Admitting peers

  // Returns the encoded HistoryClaim that tells `peer` which cluster history this member belongs
  // to.
  std::string ClaimFor(MemberId peer) const;
  // Decides whether this member may communicate with `peer`. `claim` is the encoded HistoryClaim
  // that the peer sent, or empty if it sent none. Returns FailedPrecondition with a message for the
  // operator if the peer belongs to another cluster history. Returns Unavailable if the guard must
  // first fetch the peer's member list.
  Status Admit(MemberId peer, std::string_view claim);
  // Returns true if `peer` was rejected when it was last checked. This method takes no lock while
  // no peer is rejected.
  bool Refuses(MemberId peer) const;
  // Decides whether a snapshot from `sender`, taken at `index` and `revision`, may replace the
  // store. Returns FailedPrecondition if the snapshot would lower the revision of a healthy store,
  // unless `sender` has this member's history ID. After that error, `sender` stays rejected until
  // it reports this member's history ID or empties its data directory.
  Status AdmitSnapshot(MemberId sender, Index index, int64_t revision);
  // Handles a request from `peer` for this member's cluster history (kHistoryPath). Returns the
  // response body, which is an encoded HistoryClaim.
  std::string Respond(MemberId peer);

 private:
  static constexpr size_t kPeersMax = 64;
  struct Peer {
    // The peer's latest description of its cluster history. An etcd peer sends no description, so
    // HistoryGuard builds one from the peer's member list.
    std::optional<HistoryClaim> claim;
    bool sends_claims = false;
    // True if the peer is known to belong to the same cluster history as this member. The proof may
    // come from another peer's member list.
    bool vouched = false;
    // The peer's history ID, if the peer was rejected while this member was freshly restored
    // (StoredHistory::unused). That reason for the rejection disappears once this member publishes
    // its client URLs. Remembering the ID keeps the peer rejected anyway.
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
  // Returns the peers that Tick() should query. Also forgets silent peers that are not members, and
  // rechecks the peers that were accepted without proof of their cluster history.
  std::vector<MemberId> ReviewPeers(MonoTime now, bool ready) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  void CountRefusals() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  Status AdmitLocked(MemberId id, std::string_view claim) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  Status Judge(MemberId id, Peer& peer) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  Status Refusal(MemberId id, const Peer& peer, std::string_view reason) const
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  void SetVerdict(MemberId id, Peer& peer, Status verdict) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  // Returns the cluster history of a peer, for this member to adopt. Prefers the leader. Returns
  // null if no suitable peer has reported a history ID.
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
  Mutex file_mu_;  // Held while the history file is written. Must be acquired before `mu_`.

  mutable Mutex mu_;
  StoredHistory stored_ ABSL_GUARDED_BY(mu_);
  StoredHistory saved_ ABSL_GUARDED_BY(mu_);  // The current contents of the history file.
  std::map<MemberId, Peer> peers_ ABSL_GUARDED_BY(mu_);
  // True if no member had published its client URLs when this process started.
  bool began_here_ ABSL_GUARDED_BY(mu_) = false;
  bool publishing_ ABSL_GUARDED_BY(mu_) = false;
  bool querying_claims_ ABSL_GUARDED_BY(mu_) = false;
  bool querying_members_ ABSL_GUARDED_BY(mu_) = false;
  // True if a peer with a lower member ID has requested this member's history ID since the last
  // round of queries began. That peer may be about to generate the cluster's history ID, so this
  // member must not generate one.
  bool outranked_ ABSL_GUARDED_BY(mu_) = false;
  bool was_ready_ ABSL_GUARDED_BY(mu_) = false;
  MonoTime next_stranger_warning_ ABSL_GUARDED_BY(mu_){0};
  MonoTime next_round_ ABSL_GUARDED_BY(mu_){0};
};

}  // namespace mainstay::server
