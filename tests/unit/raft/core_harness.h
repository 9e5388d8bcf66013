// CoreHarness runs a single Raft core, feeds it hand-built messages, and collects its output. By
// default, every disk write and every apply completes immediately.
#pragma once

#include <gtest/gtest.h>

#include <string>
#include <utility>
#include <vector>

#include "raft/codec.h"
#include "raft/core.h"

namespace mainstay::raft {

// The initial state and options of the core under test.
struct CoreSetup {
  uint64_t id = 1;
  std::vector<uint64_t> voters = {1, 2, 3};
  std::vector<uint64_t> learners = {};
  Places places = {};
  std::vector<uint64_t> log = {};  // The term of each log entry, starting at index 1.
  uint64_t term = 0;
  uint64_t vote = 0;
  uint64_t commit = 0;
  uint64_t applied = 0;
  CoreOptions options = {};
};

// The options of a core that starts an election without a pre-vote.
inline const CoreOptions kNoPreVote{.pre_vote = false};

class CoreHarness {
 public:
  explicit CoreHarness(const CoreSetup& setup) : core_(MakeOptions(setup), MakeState(setup)) {}

  Core& core() { return core_; }

  // Processes the core's output until there is none. Completes disk writes if auto_persist is set,
  // and applies committed entries if auto_apply is set.
  void Settle() {
    while (core_.HasOutput()) {
      TakeOne();
      while (auto_persist && persisted_ < last_persist_seq_) {
        core_.Persisted(++persisted_);
      }
      core_.CheckInvariants();
    }
  }
  // Completes the oldest pending disk write.
  void PersistOne() {
    core_.Persisted(++persisted_);
    Settle();
  }

  // Delivers `message` to the core, and processes the resulting output.
  void Step(Message message) {
    message.to = core_.GetStatus().id;
    core_.Step(std::move(message));
    core_.CheckInvariants();
    Settle();
  }
  void Tick(int count = 1) {
    for (int i = 0; i < count; ++i) {
      core_.Tick();
      core_.CheckInvariants();
      Settle();
    }
  }
  ProposeResult Propose(const std::string& data) {
    const ProposeResult result = core_.Propose({{.data = Buffer::Copy(data)}});
    Settle();
    return result;
  }

  void Campaign() {
    core_.Campaign();
    Settle();
  }
  void ReadIndex(uint64_t token) {
    core_.ReadIndex(token);
    Settle();
  }

  // Makes the core the leader of the next term, with the vote of member 2.
  void Lead() {
    Campaign();
    if (core_.role() == Role::kPreCandidate) {
      Step(Reply(MessageType::kPreVoteResp, 2, core_.term().Next()));
    }
    if (core_.role() == Role::kCandidate) {
      Step(Reply(MessageType::kVoteResp, 2, core_.term()));
    }
    ASSERT_EQ(core_.role(), Role::kLeader);
  }

  // Returns a message in which only the type, sender, term and reject flag are set. Despite the
  // name, it is used for requests too.
  static Message Reply(MessageType type, uint64_t from, Term term, bool reject = false) {
    Message message;
    message.type = type;
    message.from = MemberId(from);
    message.term = term;
    message.reject = reject;
    return message;
  }
  // Returns an append message whose entries come directly after the entry `previous`. `terms` lists
  // the term of each new entry.
  static Message Append(uint64_t from,
                        uint64_t term,
                        EntryId previous,
                        const std::vector<uint64_t>& terms,
                        uint64_t commit) {
    Message message = Reply(MessageType::kApp, from, Term(term));
    message.index = previous.index;
    message.log_term = previous.term;
    message.commit = Index(commit);
    for (uint64_t entry_term : terms) {
      message.entries.push_back({.term = Term(entry_term),
                                 .index = previous.index + message.entries.size() + 1,
                                 .data = Buffer::Static("d")});
    }
    return message;
  }
  // Returns a response that acknowledges all entries up to `index`.
  static Message Acknowledge(uint64_t from, Term term, uint64_t index) {
    Message message = Reply(MessageType::kAppResp, from, term);
    message.index = Index(index);
    return message;
  }
  // Returns a vote request from a candidate whose log ends at `last`.
  static Message VoteRequest(uint64_t from, uint64_t term, EntryId last, bool pre_vote = false) {
    Message message =
        Reply(pre_vote ? MessageType::kPreVote : MessageType::kVote, from, Term(term));
    message.index = last.index;
    message.log_term = last.term;
    return message;
  }
  // Returns a snapshot that ends at `last`, from member 2 as the leader of that entry's term.
  static Message SnapshotUpTo(EntryId last, std::vector<MemberId> voters) {
    Message message = Reply(MessageType::kSnap, 2, last.term);
    message.snapshot = Snapshot{.meta = {{.voters = std::move(voters)}, last.index, last.term}};
    return message;
  }

  // Returns the messages of `type` that were sent since the last call, and discards all others.
  std::vector<Message> Sent(MessageType type) {
    std::vector<Message> out;
    for (Message& message : std::exchange(messages, {})) {
      if (message.type == type) {
        out.push_back(std::move(message));
      }
    }
    return out;
  }

  bool auto_persist = true;
  bool auto_apply = true;
  std::vector<Message> messages;
  std::vector<Entry> committed;
  std::vector<ReadResult> reads;
  std::vector<LogRequest> log_requests;
  std::vector<MemberId> snapshot_requests;
  std::vector<Snapshot> snapshots;

 private:
  static CoreOptions MakeOptions(const CoreSetup& setup) {
    CoreOptions options = setup.options;
    options.id = MemberId(setup.id);
    return options;
  }
  static InitialState MakeState(const CoreSetup& setup) {
    InitialState state;
    state.hard_state = {Term(setup.term), MemberId(setup.vote), Index(setup.commit)};
    for (uint64_t id : setup.voters) {
      state.conf_state.voters.emplace_back(id);
    }
    for (uint64_t id : setup.learners) {
      state.conf_state.learners.emplace_back(id);
    }
    state.conf_state.places = setup.places;
    for (uint64_t term : setup.log) {
      state.entries.push_back({.term = Term(term), .index = Index(state.entries.size() + 1)});
    }
    state.applied = Index(setup.applied);
    return state;
  }
  template <class T>
  static void MoveTo(std::vector<T>* to, std::vector<T>&& from) {
    std::move(from.begin(), from.end(), std::back_inserter(*to));
  }
  void TakeOne() {
    Output out = core_.TakeOutput();
    if (out.persist_seq != 0) {
      EXPECT_EQ(out.persist_seq, last_persist_seq_ + 1);
      last_persist_seq_ = out.persist_seq;
    }
    if (out.snapshot) {
      snapshots.push_back(*out.snapshot);
    }
    for (const Entry& entry : out.committed) {
      if (auto_apply && entry.is_conf_change()) {
        EXPECT_TRUE(core_.ApplyConfChange(entry.index, DecodeChangeOf(entry).value()).ok());
      }
    }
    const Index last = out.committed.empty() ? Index(0) : out.committed.back().index;
    MoveTo(&messages, std::move(out.messages));
    MoveTo(&committed, std::move(out.committed));
    MoveTo(&reads, std::move(out.reads));
    MoveTo(&log_requests, std::move(out.log_requests));
    MoveTo(&snapshot_requests, std::move(out.snapshot_requests));
    if (auto_apply) {
      core_.AppliedTo(last);
    }
  }

  Core core_;
  uint64_t last_persist_seq_ = 0;
  uint64_t persisted_ = 0;
};

inline EntryId Id(uint64_t term, uint64_t index) {
  return {Term(term), Index(index)};
}

}  // namespace mainstay::raft
