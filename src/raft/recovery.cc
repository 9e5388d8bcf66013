// A member that has lost part of its log rejoins. Raft assumes that no member forgets, so the member
// stays out until its old votes and acknowledgements cannot matter any more:
//
//   1. It answers nothing and writes nothing. It asks each leader that it hears for a read index.
//      An answer proves that a majority without this member followed that leader after the loss.
//   2. It moves to the next term. The leader steps down and so forgets how far this member's log
//      went. The others elect a leader, which has every committed entry.
//   3. It follows that leader, and votes again once it has applied an entry of the leader's term.
//
// Only etcd's messages are used, so the leader may be an etcd.
//
// Sources  Liskov & Cowling, "Viewstamped Replication Revisited", 4.3; docs/decisions.md, D27.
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

// The leader of the newest term has every committed entry (Raft paper 5.4), unless a majority has
// lost its data. By Log Matching it is enough to compare the last entry that both cover.
bool Core::ContradictsCommitted(const Message& append) const {
  if (append.index > log_.committed()) {
    return false;
  }
  const size_t covered = std::min<size_t>(append.entries.size(), log_.committed() - append.index);
  const EntryId theirs =
      covered == 0 ? EntryId{append.log_term, append.index} : append.entries[covered - 1].id();
  const std::optional<Term> ours = log_.TermAt(theirs.index);
  // Of a compacted entry only an upper bound of its term is known; 0 is an unknown term.
  const Term bound = ours.value_or(log_.compacted().term);
  return bound != Term(0) && theirs.term != Term(0) &&
         (ours ? theirs.term != bound : theirs.term > bound);
}

}  // namespace mainstay::raft
