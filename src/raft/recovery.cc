// Lets a member rejoin the cluster after it has lost part of its WAL. Raft is safe only if members
// never forget their votes or the entries that they acknowledged. The recovering member therefore
// stays out of elections until the forgotten data can no longer matter:
//
// 1. The member finds the current leader, without acknowledging or writing anything. It sends a
//    ReadIndex request with a random nonce to each leader that it hears from. A leader responds
//    only if a majority still follows it, and the nonce proves that the response is recent.
// 2. The member moves to the next term. This forces the leader to step down and to forget which
//    entries the member had acknowledged. The other members then elect a leader, which has every
//    committed entry. The move also keeps the promise of a forgotten vote, which is to ignore the
//    leaders of earlier terms. One term is enough, because pre-votes keep a candidate that can win
//    within one term of a majority (see HandleVoteRequest()).
// 3. The member follows the new leader. It votes again once it has persisted and applied an entry
//    of the new leader's term, because its log then holds all earlier committed entries too.
//
// The protocol uses only standard messages, so the leader may be an etcd member.
//
// Sources     Liskov and Cowling, "Viewstamped Replication Revisited", section 4.3. Decisions D27
//             and D106.
#include <algorithm>
#include <utility>

#include "raft/core.h"

namespace mainstay::raft {

void Core::BeginRecovery() {
  BecomeFollower(term_, kNoMember);
  recovery_ = Recovery::kFindingLeader;
  recovery_nonce_ = ReadRounds::ContextOf(jitter_.Next64());
}

void Core::StepWhileFindingLeader(const Message& message) {
  if (message.type == MessageType::kHeartbeat) {
    Message request = Make(MessageType::kReadIndex, message.from);
    request.entries.push_back({.data = recovery_nonce_});
    Send(std::move(request));
  } else if (message.type == MessageType::kReadIndexResp && !message.entries.empty() &&
             message.entries[0].data == recovery_nonce_) {
    recovery_ = Recovery::kCatchingUp;
    BecomeFollower(std::max(term_, message.term).Next(), kNoMember);
    StepOlderTerm({.type = MessageType::kHeartbeat, .from = message.from});
  }
}

void Core::MaybeFinishRecovery() {
  if (recovery_ == Recovery::kCatchingUp &&
      log_.TermAt(std::min(log_.applied(), log_.persisted())) == term_) {
    recovery_ = Recovery::kNone;
  }
}

// Returns true if an append message conflicts with an entry that this member has committed. Raft
// guarantees that a leader has all committed entries (Raft paper 5.4), so such a conflict means
// that a majority has lost data.
//
// One comparison is enough: the last entry of the message that is at or below the local commit
// index. If that entry matches, all earlier entries match too (Log Matching property).
bool Core::ContradictsCommitted(const Message& append) const {
  if (append.index > log_.committed()) {
    return false;
  }
  const size_t covered = std::min<size_t>(append.entries.size(), log_.committed() - append.index);
  const EntryId theirs =
      covered == 0 ? EntryId{append.log_term, append.index} : append.entries[covered - 1].id();
  const std::optional<Term> ours = log_.TermAt(theirs.index);
  // The logs conflict if the leader's entry (`theirs`) and this member's entry have different
  // terms. If this member has compacted its entry, the exact term (`ours`) is unknown. Terms never
  // decrease along a log, so that term was at most the term of the last compacted entry. Only a
  // higher term from the leader then proves a conflict. A term of 0 means "unknown" and proves
  // nothing.
  const Term bound = ours.value_or(log_.compacted().term);
  return bound != Term(0) && theirs.term != Term(0) &&
         (ours ? theirs.term != bound : theirs.term > bound);
}

}  // namespace mainstay::raft
