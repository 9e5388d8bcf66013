// server::HistoryGuard: learns this member's history ID, and refuses peers of other histories.
//
// A member gets its ID in one of these ways:
//   - An initial member of a bootstrapped or restored cluster derives it from the first Raft entry
//     in which any member publishes its client URLs. This needs a quorum and nothing else.
//   - A member that is forced into a new cluster draws one at startup (member/datadir/boot.cc).
//   - Any other member adopts the ID of a peer, once it follows a leader.
//   - If all peers respond that they have none, the member with the lowest member ID draws one.
//     This happens after a takeover from etcd, and at the end of an upgrade from version 0.1.0.
//
// Peers exchange claims (history_claim.h) whenever they open a stream or send a request. etcd sends
// no claim. Where that matters, the guard builds one from the peer's member list.
//
// Threads  Tick() and MayPublish(): "timer". BeforePublishEntry(): "apply". All others: any.
// Limits   It remembers kPeersMax peers that are not members, and has at most one request of each
//          kind in flight to each peer.
// Sources  docs/histories.md; docs/decisions.md, D100.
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
    Random& random;  // Only the constructor uses it.
    MetricRegistry& metrics;
    FileSystem& files;
    WorkPool& pool;  // It must drop its jobs before this object is destroyed.
    SharedState& shared;
    const membership::Cluster& cluster;
    transport::Peers* peers;  // Null if this member has no peer port.
    MemberId self;
    std::string member_dir;
    StoredHistory stored;  // As it was found at startup.
  };
  explicit HistoryGuard(Params params);

  // Returns what this member knows now. The ID changes only once, from 0.
  History history() const;

  // ---- Learning the ID

  // Adopts or draws an ID, saves the history file, and asks about doubtful peers. It does not block.
  // `ready` is true once this member has published its client URLs in this process.
  void Tick(MonoTime now, bool ready);
  // Returns true if this member may propose its client URLs. A restored member must first record
  // that it is in use, so the first call starts that write and returns false.
  bool MayPublish();
  // Must be called before an entry that publishes a member's client URLs is applied. If it is the
  // first of this history, the call derives the ID and waits until the history file is written.
  void BeforePublishEntry(std::string_view entry);

  // ---- Admitting peers

  // Returns the claim to send to `peer`.
  std::string ClaimFor(MemberId peer) const;
  // Judges `peer` by its claim, which is empty if the peer sent none. Returns FailedPrecondition
  // with a message for the operator if the peer belongs to another history. Returns Unavailable
  // while the guard still has to ask for the peer's member list.
  Status Admit(MemberId peer, std::string_view claim);
  // Returns true if the latest judgement of `peer` was not OK. It takes no lock while no peer is
  // refused.
  bool Refuses(MemberId peer) const;
  // Judges `peer`'s snapshot at `index` and `revision` before it replaces the store. A healthy
  // store never goes back to a lower revision, unless the sender has proved the same history ID.
  // Otherwise the call returns FailedPrecondition, and the peer stays refused until it proves that.
  Status AdmitSnapshot(MemberId peer, Index index, int64_t revision);
  // Returns the response to `peer`'s request for kHistoryPath, which is this member's claim.
  std::string Respond(MemberId peer);

 private:
  static constexpr size_t kPeersMax = 64;
  struct Peer {
    // The latest claim. For a peer that sends none, it is built from the peer's member list.
    std::optional<HistoryClaim> claim;
    bool sends_claims = false;
    // The peer is known to serve in this history, if at all, even if the state does not show it yet.
    bool vouched = false;
    // A history ID with which the peer was proved foreign. The proof may not be repeatable.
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
  // Forgets silent strangers and judges doubtful peers again. Returns the peers to ask in a round.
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

  void Ask(const std::vector<MemberId>& peers,
           const char* path,
           absl::AnyInvocable<void(std::vector<MemberResponse>)> then);
  void DrawIf(bool nobody_has_one);
  void OnClaims(const std::vector<MemberResponse>& responses, bool may_draw);
  void OnMemberLists(const std::vector<MemberResponse>& responses);
  void SaveLater();
  void Save();

  const Params p_;
  const uint64_t drawn_id_;  // It becomes the ID if this member has to draw one.
  Gauge& refused_gauge_;
  std::atomic<size_t> refused_count_{0};
  std::atomic<bool> saving_{false};
  Mutex file_mu_;  // It is held while the history file is written, and is taken before mu_.

  mutable Mutex mu_;
  StoredHistory stored_ ABSL_GUARDED_BY(mu_);
  StoredHistory saved_ ABSL_GUARDED_BY(mu_);  // The content of the file.
  std::map<MemberId, Peer> peers_ ABSL_GUARDED_BY(mu_);
  bool began_here_ ABSL_GUARDED_BY(mu_) = false;  // No member had served when this process started.
  bool publishing_ ABSL_GUARDED_BY(mu_) = false;
  bool asking_claims_ ABSL_GUARDED_BY(mu_) = false;
  bool asking_members_ ABSL_GUARDED_BY(mu_) = false;
  // A member with a lower ID has asked for claims since this member last did. That member draws.
  bool outranked_ ABSL_GUARDED_BY(mu_) = false;
  bool was_ready_ ABSL_GUARDED_BY(mu_) = false;
  MonoTime next_stranger_warning_ ABSL_GUARDED_BY(mu_){0};
  MonoTime next_round_ ABSL_GUARDED_BY(mu_){0};
};

}  // namespace mainstay::server
