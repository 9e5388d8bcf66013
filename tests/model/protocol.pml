// Models Raft together with Mainstay's protocol for rejoining after data loss
// (src/raft/recovery.cc). This file defines the state, the steps and the two safety properties.
// search.pml and five_members.pml run the steps in every possible order.
// docs/internals/raft.md explains the protocol.
//
// The result holds only within the bounds below. The model assumes that a member knows of its loss,
// which is not so for an old copy of a data directory. It leaves out membership changes, learners,
// snapshots and timeouts, and a follower writes, syncs and acknowledges in one step. It shows that
// a member can rejoin, but not that it always does.
//
// Each step is a d_step, which Spin runs as one transition. The expression before the first `->`
// is the step's precondition. The printf lines appear only when Spin replays a counterexample.

// ---- Bounds

#ifndef MEMBERS
#define MEMBERS 3
#endif
#ifndef TERMS
#define TERMS 3    // Elections happen in terms 1 to TERMS. Term 0 is the bootstrapped cluster.
#endif
#ifndef ENTRIES
#define ENTRIES 2  // The number of entries that each leader appends.
#endif
#if TERMS * ENTRIES > 15
#error "A log has at most 15 entries, because it is stored in a short."
#endif

// ---- The rules of the protocol. A flag such as -DUSE_NONCE=0 switches a rule off.

#ifndef DETECT_LOSS
#define DETECT_LOSS 1     // A member that has lost data starts the recovery.
#endif
#ifndef KEEP_MARKER
#define KEEP_MARKER 1     // A marker file makes the recovery start again after a crash.
#endif
#ifndef STAY_SILENT
#define STAY_SILENT 1     // The member acknowledges nothing until it has found the leader.
#endif
#ifndef CONFIRM_LEADER
#define CONFIRM_LEADER 1  // The leader must prove with ReadIndex that a majority follows it.
#endif
#ifndef USE_NONCE
#define USE_NONCE 1       // The member ignores ReadIndex responses from before the loss.
#endif
#ifndef FORCE_NEW_TERM
#define FORCE_NEW_TERM 1  // The member moves to the term after the leader's term.
#endif
#ifndef NEVER_CAMPAIGN
#define NEVER_CAMPAIGN 1  // A recovering member does not campaign.
#endif
#ifndef REJECT_VOTES
#define REJECT_VOTES 1    // A recovering member rejects vote requests.
#endif
#ifndef VOTE_FOR_SELF
#define VOTE_FOR_SELF 1   // A recovering member records a vote for itself in each term.
#endif
#ifndef AWAIT_NEW_ENTRY
#define AWAIT_NEW_ENTRY 1 // Only an entry of the member's current term ends the recovery.
#endif
#ifndef AWAIT_COMMIT
#define AWAIT_COMMIT 1    // Only a committed entry ends the recovery.
#endif
#ifndef ADOPT_TERM
#define ADOPT_TERM 1      // A member that grants a pre-vote adopts the candidate's current term.
#endif

// ---- Logs
//
// A log is a set of entries, with one bit for each entry. The leader of term 1 creates the lowest
// ENTRIES bits, the leader of term 2 creates the next ENTRIES bits, and so on. With ENTRIES = 2,
// the log 110001 holds the first entry of term 1, followed by both entries of term 3.
//
// Two logs with the same last entry are equal (Log Matching, Raft paper 5.3). The log that is more
// up to date (Raft paper 5.4.1) is therefore the larger number.

#define Bit(n)              (1 << (n))
#define Below(n)            (Bit(n) - 1)
#define EntriesUpTo(t)      Below((t) * ENTRIES)
#define EntriesOf(t)        (EntriesUpTo(t) & ~(EntriesUpTo(t) >> ENTRIES))
#define Contains(log, part) (((log) & (part)) == (part))

// ---- Members. A set of members also has one bit for each member.

#if MEMBERS == 3
#define MembersThat(test, t) (test(0, t) | test(1, t) << 1 | test(2, t) << 2)
#elif MEMBERS == 5
#define MembersThat(test, t) \
  (test(0, t) | test(1, t) << 1 | test(2, t) << 2 | test(3, t) << 3 | test(4, t) << 4)
#endif
#define Size(set) \
  (((set) & 1) + ((set) >> 1 & 1) + ((set) >> 2 & 1) + ((set) >> 3 & 1) + ((set) >> 4 & 1))
#define IsMajority(set) (2 * Size(set) > MEMBERS)

mtype = { FOLLOWER, CANDIDATE, LEADER };
// A REJOINED member behaves like an INTACT one, but its marker file may still exist.
mtype = { INTACT, FINDING_LEADER, CATCHING_UP, REJOINED };

typedef Member {
  short log;               // The entries that are durable in the WAL or the store.
  byte term;               // Durable.
  bool voted;              // Durable. True if the member has voted in `term`.
  byte pre_votes;          // The members that have granted it a pre-vote for the next term.
  mtype role = FOLLOWER;
  mtype phase = INTACT;
  byte losses_left         // How many more times the member may lose data.
};
Member member[MEMBERS];

#define Recovering(m) (member[m].phase == FINDING_LEADER || member[m].phase == CATCHING_UP)
#define Leads(m, t)   (member[m].role == LEADER && member[m].term == (t))
// True if member m handles the messages of term t (Core::Step()).
#define Accepts(m, t) (member[m].term <= (t) && !(STAY_SILENT && member[m].phase == FINDING_LEADER))

// ---- The network
//
// The network has no queues. It records what was sent in each term, and a receiver may act on that
// record at any later time, repeatedly, or never. Messages are thus delayed, reordered, duplicated
// and lost without a bound. They also outlive a crash or a data loss of the sender or the receiver.

typedef Messages {
  // The log of the term's leader, or 0 if no leader was elected. Each prefix of this log is an
  // append message.
  short leader_log;
  // For each candidate, the log that its vote request describes.
  short candidate_log[MEMBERS];
  // For each candidate, the set of members that have sent it their vote, including itself.
  byte votes[MEMBERS]
};
Messages sent[TERMS + 1];

// For each uncommitted entry, the members that have acknowledged it to the leader that created it.
byte acks[TERMS * ENTRIES];

// The entries that were committed by the leader that created them. All entries that precede such an
// entry in a log are committed too (Raft paper 5.4.2).
short committed;

// Temporary variables for use within one step. They are not part of the state.
hidden byte i, next_term;

// ---- The safety properties. tools/dev model recognizes an assertion by the name of its variable.

hidden byte one_leader_per_term, no_committed_entry_lost;

inline CheckTermHasNoLeaderYet(t) {
  one_leader_per_term = (sent[t].leader_log == 0);
  assert(one_leader_per_term)
}

// Checks that every leader, past or present, has the entries that were committed in earlier terms
// (Leader Completeness). A leader without such an entry would overwrite it on the other members.
inline CheckLeadersHaveCommittedEntries() {
  for (i : 1 .. TERMS) {
    no_committed_entry_lost =
        (sent[i].leader_log == 0 || Contains(sent[i].leader_log, committed & EntriesUpTo(i)));
    assert(no_committed_entry_lost)
  }
  skip
}

// ---- Helpers

// The next two helpers erase messages that can no longer have an effect. This shrinks the search,
// because states that differ only in such messages become equal.
//
// A member that stops leading ignores acknowledgments from then on.
inline ForgetAcks(m) {
  if
  :: member[m].role == LEADER ->
     for (i : 1 .. ENTRIES) {
       acks[member[m].term * ENTRIES - i] = 0
     }
     skip
  :: else
  fi
}

// The votes for member m's campaigns up to term `ended` matter only if m can still lose data,
// because m may then campaign in one of these terms again.
inline ForgetVotes(m, ended) {
  for (i : 1 .. (member[m].losses_left == 0 -> ended : 0)) {
    sent[i].candidate_log[m] = 0;
    sent[i].votes[m] = 0
  }
  skip
}

// Makes member m a follower in term t (Core::EnterTerm()).
inline EnterTerm(m, t) {
  if
  :: t > member[m].term ->
     member[m].voted = (VOTE_FOR_SELF && Recovering(m));
     member[m].pre_votes = 0
  :: else
  fi;
  ForgetAcks(m);
  member[m].term = t;
  member[m].role = FOLLOWER;
  ForgetVotes(m, t)
}

// Makes candidate m the leader of term t if a majority has voted for it (Core::TallyVotes()). A
// delayed vote would add nothing, because the new leader may stay idle for any length of time.
//
// The leader appends all entries of its term at once, but only in memory. The Append step makes
// them durable, on the leader too. The leader may thus lose entries that its followers have.
inline CountVotes(m, t) {
  if
  :: member[m].role == CANDIDATE && member[m].term == t && Accepts(m, t) &&
         IsMajority(sent[t].votes[m]) ->
     printf("%d becomes the leader of term %d\n", m, t);
     CheckTermHasNoLeaderYet(t);
     ForgetVotes(m, t);
     member[m].role = LEADER;
     sent[t].leader_log = member[m].log | EntriesOf(t);
     CheckLeadersHaveCommittedEntries()
  :: else
  fi
}

// ---- Raft
//
// A timeout, a rejection or a crash of an INTACT member only raises its term or ends its role as
// candidate or leader. These events need no steps, because they only reduce what the member can
// do next. In the model, the member may simply act as if they had happened.

#define CanCampaign(m, t) (member[m].term < (t) && !(NEVER_CAMPAIGN && Recovering(m)))

// Member m starts an election in term t (Core::StartElection()). Any terms in between have passed
// without a result.
inline Campaign(m, t) {
  d_step {
    CanCampaign(m, t) ->
    printf("%d campaigns in term %d\n", m, t);
    ForgetAcks(m);
    ForgetVotes(m, t - 1);
    member[m].term = t;
    member[m].role = CANDIDATE;
    member[m].voted = true;
    member[m].pre_votes = 0;
    sent[t].votes[m] = sent[t].votes[m] | Bit(m);
    // A request for this term from before a data loss may still be in flight. Keep the request with
    // the larger log, because it wins every vote that the other request would win.
    if
    :: member[m].log > sent[t].candidate_log[m] -> sent[t].candidate_log[m] = member[m].log
    :: else
    fi;
    CountVotes(m, t)
  }
}

// True if member m may campaign in term t without a pre-vote. The leader of the previous term may
// have transferred its leadership to m. Or m is a leader that a recovering member deposes
// (Core::StepNewerTerm()).
#define SkipsPreVote(m, t) ((t) == 1 || sent[(t) - 1].leader_log != 0 || member[m].role == LEADER)
#define WonPreVote(m, t)   (member[m].term == (t) - 1 && IsMajority(member[m].pre_votes))

// Member m grants member c a pre-vote for term t (Core::HandleVoteRequest()). Member c may have
// reached the term before t in any way. The grant counts at once. Delaying the grant would add
// nothing, because c may wait for any length of time before it campaigns.
inline PreVote(m, c, t) {
  d_step {
    m != c && CanCampaign(c, t) && !SkipsPreVote(c, t) && !WonPreVote(c, t) && !Recovering(m) &&
        member[m].term <= t && member[c].log >= member[m].log ->
    printf("%d grants %d a pre-vote for term %d\n", m, c, t);
    EnterTerm(c, t - 1);
    if
    :: ADOPT_TERM && member[m].term < t - 1 -> EnterTerm(m, t - 1)
    :: else
    fi;
    member[c].pre_votes = member[c].pre_votes | Bit(c) | Bit(m)
  }
}

// True if member m would vote in term t for a candidate whose log is `offered`.
#define WouldVote(m, t, offered)                                                     \
  (Accepts(m, t) && (offered) >= member[m].log && !(REJECT_VOTES && Recovering(m)) && \
   !(member[m].term == (t) -> member[m].voted : VOTE_FOR_SELF && Recovering(m)))

// Member m grants the vote request that member c sent in term t (Core::HandleVoteRequest()).
inline Vote(m, c, t) {
  d_step {
    sent[t].votes[c] != 0 && WouldVote(m, t, sent[t].candidate_log[c]) ->
    printf("%d votes for %d in term %d\n", m, c, t);
    EnterTerm(m, t);
    member[m].voted = true;
    sent[t].votes[c] = sent[t].votes[c] | Bit(m);
    CountVotes(c, t)
  }
}

// The entries that the leader of term t has and member m lacks.
#define Missing(m, t) (sent[t].leader_log & ~member[m].log)

// Member m makes a prefix of the log of term t's leader durable, and acknowledges it
// (Core::HandleAppend()). The prefix ends with the entry `last`. If m is that leader, this step is
// the sync of its own WAL.
//
// The leader commits an entry of its term as soon as a majority has acknowledged the entry
// (Core::MaybeCommit()). A delayed acknowledgment could only make it commit less.
inline Append(m, t, last) {
  d_step {
    Accepts(m, t) && (Missing(m, t) & Bit(last)) ->
    printf("%d acknowledges entry %d in term %d\n", m, last, t);
    if
    :: !Leads(m, t) -> EnterTerm(m, t)
    :: else
    fi;
    member[m].log = sent[t].leader_log & Below(last + 1);
    for (i : (t - 1) * ENTRIES .. last) {
      if
      :: MembersThat(Leads, t) && !(committed & Bit(i)) -> acks[i] = acks[i] | Bit(m)
      :: else
      fi;
      if
      :: IsMajority(acks[i]) ->
         printf("entry %d is committed\n", i);
         committed = committed | Bit(i);
         acks[i] = 0
      :: else
      fi
    }
    CheckLeadersHaveCommittedEntries()
  }
}

// ---- Faults

// Member m restarts with only a prefix of its log, the entries below `end`. If `end` is 0, the
// member has lost its whole data directory. Its term falls back to the term of the last entry that
// is left, which is the lowest term that PlanLogSalvage() can choose.
inline LoseData(m, end) {
  d_step {
    member[m].losses_left > 0 ->
    printf("%d loses its term, its vote, and the entries from %d on\n", m, end);
    ForgetAcks(m);
    member[m].role = FOLLOWER;
    member[m].pre_votes = 0;
    member[m].losses_left--;
    member[m].log = member[m].log & Below(end);
    member[m].term = 0;
    do
    :: member[m].log > EntriesUpTo(member[m].term) -> member[m].term++
    :: else -> break
    od;
    member[m].voted = VOTE_FOR_SELF;
    member[m].phase = (DETECT_LOSS -> FINDING_LEADER : INTACT)
  }
}

// Member m crashes after it has found the leader and before it has deleted its marker file. The
// member keeps its durable state, and the marker starts the recovery from the beginning.
inline Crash(m) {
  d_step {
    member[m].phase == CATCHING_UP || member[m].phase == REJOINED ->
    printf("%d crashes and restarts\n", m);
    ForgetAcks(m);
    member[m].role = FOLLOWER;
    member[m].phase = (KEEP_MARKER -> FINDING_LEADER : INTACT)
  }
}

// ---- Rejoining

// True if the leader of term t can respond to a ReadIndex request now. It must have committed an
// entry, and a majority must respond to its heartbeats (src/raft/read_index.cc).
#define CanConfirm(t) \
  ((committed & EntriesOf(t)) && MembersThat(Leads, t) && IsMajority(MembersThat(Accepts, t)))

// True if a recovering member can come to believe that t is the current term. Without the nonce,
// a delayed response to a read from before the loss is enough. Without ReadIndex, any heartbeat is.
#define SeemsCurrent(t)                                           \
  (CanConfirm(t) || (!USE_NONCE && (committed & EntriesOf(t))) || \
   (!CONFIRM_LEADER && sent[t].leader_log != 0))

#define TermAfter(m, t) ((member[m].term > (t) -> member[m].term : (t)) + FORCE_NEW_TERM)

// Member m gets a response to its ReadIndex request from the leader of term t, and moves to the
// next term (Core::StepWhileFindingLeader()).
//
// The request, the leader's heartbeats and the response are one step. Delaying the response would
// add nothing, because m may stay idle after this step for any length of time.
inline FindLeader(m, t) {
  d_step {
    member[m].phase == FINDING_LEADER && SeemsCurrent(t) && TermAfter(m, t) <= TERMS ->
    next_term = TermAfter(m, t);
    printf("%d finds the leader of term %d, and moves to term %d\n", m, t, next_term);
    member[m].phase = CATCHING_UP;
    EnterTerm(m, next_term)
  }
}

// Member m has applied an entry of its current term, and may vote again
// (Core::MaybeFinishRecovery()).
inline FinishRecovery(m) {
  d_step {
    member[m].phase == CATCHING_UP &&
        (member[m].log & (AWAIT_NEW_ENTRY -> EntriesOf(member[m].term) : ~0) &
                         (AWAIT_COMMIT -> committed : ~0)) ->
    printf("%d has rejoined\n", m);
    member[m].phase = REJOINED
  }
}

// ---- Choices that both searches make

// Sets `n` to the number of any entry in the set `entries`, which must not be empty.
inline PickEntry(n, entries) {
  do
  :: (entries >> n) > 1 -> n++
  :: (entries >> n) & 1 -> break
  od
}

// Member m appends any number of entries from the leader of term t. `entry` is a local variable.
// The last term has only an election, which shows whether the earlier terms lost an entry.
inline Replicate(m, t, entry) {
  atomic {
    t < TERMS && Accepts(m, t) && Missing(m, t) ->
    PickEntry(entry, Missing(m, t));
    Append(m, t, entry);
    entry = 0
  }
}

// The steps of member `me` that belong to no term. A run may end in any state, which the label
// `end` tells Spin.
proctype MemberSteps(byte me) {
  byte entry;
end:
  do
  :: atomic {
       member[me].losses_left > 0 ->
       if
       :: member[me].log != 0 -> PickEntry(entry, member[me].log)  // The first entry that is lost.
       :: entry = TERMS * ENTRIES                                  // No entry is lost.
       fi;
       LoseData(me, entry);
       entry = 0
     }
  :: Crash(me)
  :: FinishRecovery(me)
  od
}
