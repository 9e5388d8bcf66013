// Runs the steps of protocol.pml on five members, in every possible order. With five voters, a
// candidate can be outside the majority that confirms the leader, so pre-votes matter for safety.
//
// A search without restrictions is too large. Every run therefore begins with A as the leader of
// term 1, and flags say which members may campaign and which may lose data.
#define MEMBERS 5
#ifndef ENTRIES
#define ENTRIES 1
#endif
#include "protocol.pml"

#define A 0
#define B 1
#define C 2
#define D 3
#define E 4
#define ONLY_A Bit(A)
#define ONLY_E Bit(E)

#ifndef CANDIDATES
#define CANDIDATES (Bit(A) | Bit(E))  // The members that may campaign before the last term.
#endif
#ifndef LAST_CANDIDATES
#define LAST_CANDIDATES CANDIDATES    // The members that may campaign in the last term.
#endif
#ifndef LOSSES
#define LOSSES 1                      // C may lose data once. With 2 losses, D may too.
#endif
#ifndef PRE_VOTE
#define PRE_VOTE 1                    // The server's flag --pre-vote.
#endif

#define MayCampaign(m, t) ((t) > 1 && (Bit(m) & ((t) == TERMS -> LAST_CANDIDATES : CANDIDATES)))

// The steps of member `me` that belong to the term `t`.
proctype TermSteps(byte me, t) {
  byte entry;
end:
  do
  :: Replicate(me, t, entry)
  :: FindLeader(me, t)
  od
}

// The steps of the election in which `candidate` campaigns in term `t`.
proctype Election(byte candidate, t) {
end:
  do
#if PRE_VOTE
  :: PreVote(A, candidate, t)
  :: PreVote(B, candidate, t)
  :: PreVote(C, candidate, t)
  :: PreVote(D, candidate, t)
  :: PreVote(E, candidate, t)
#endif
  :: atomic {
       CanCampaign(candidate, t) &&
           (!PRE_VOTE || SkipsPreVote(candidate, t) || WonPreVote(candidate, t)) ->
       Campaign(candidate, t)
     }
  :: Vote(A, candidate, t)
  :: Vote(B, candidate, t)
  :: Vote(C, candidate, t)
  :: Vote(D, candidate, t)
  :: Vote(E, candidate, t)
  od
}

init {
  byte id, number;
  atomic {
    member[C].losses_left = 1;
    member[D].losses_left = LOSSES - 1;
    // A wins term 1, and all members follow it and have its first entry.
    Campaign(A, 1);
    Vote(B, A, 1);
    Vote(D, A, 1);
    for (id : A .. E) {
      Append(id, 1, 0);
      run MemberSteps(id);
      for (number : 1 .. TERMS) {
        run TermSteps(id, number);
        if
        :: MayCampaign(id, number) -> run Election(id, number)
        :: else
        fi
      }
    }
  }
}
