// Runs the steps of protocol.pml on three members, in every possible order. Members campaign
// without pre-votes, because three members are safe without them.
#include "protocol.pml"

// The number of data losses in one run, 1 or 2. The second loss may hit any member at any time,
// even while the first recovery is in progress.
#ifndef LOSSES
#define LOSSES 1
#endif
#if MEMBERS != 3 || LOSSES < 1 || LOSSES > 2
#error "The search needs three members, and one or two losses."
#endif

// With -DSLOW_ELECTIONS, a campaign and a vote are separate steps. A vote request can then stay in
// flight while its sender loses its data and rejoins, but the search has many more states.
// Otherwise the candidate campaigns just before the member that votes for it receives the request.
inline Elect(candidate, voter, t) {
#ifdef SLOW_ELECTIONS
  Vote(voter, candidate, t)
#else
  atomic {
    CanCampaign(candidate, t) && WouldVote(voter, t, member[candidate].log) ->
    Campaign(candidate, t);
    Vote(voter, candidate, t)
  }
#endif
}

// The steps of member `me` that belong to the term `t`.
proctype TermSteps(byte me, t) {
  byte entry;
end:
  do
#ifdef SLOW_ELECTIONS
  :: Campaign(me, t)
#endif
  :: Elect(me, (me + 1) % MEMBERS, t)
  :: Elect(me, (me + 2) % MEMBERS, t)
  :: Replicate(me, t, entry)
  :: FindLeader(me, t)
  od
}

// A model in which no member ever rejoins would be safe too. With -DWITNESS=CONDITION, the search
// must therefore reach a state in which the condition holds. The assertion then fails on purpose.
#ifdef WITNESS
// Member 1 has won the last election without member 2, so it needed the vote of member 0. Member 0
// cannot have rejoined in the last term, because that term commits no entry.
#define VOTES_AGAIN (member[0].phase == REJOINED && Leads(1, TERMS) && member[2].term < TERMS)
#define LEADS_AGAIN (member[0].phase == REJOINED && Leads(0, TERMS))

hidden byte witness_is_unreachable;

active proctype Witness() {
end:
  atomic { WITNESS -> assert(witness_is_unreachable) }
}
#endif

// The members are interchangeable. It is therefore enough that member 0 loses data, and that a
// second loss hits member 0 or member 1.
init {
  byte id, number;
  atomic {
    member[0].losses_left = 1;
    if
    :: member[0].losses_left = LOSSES
    :: member[1].losses_left = LOSSES - 1
    fi;
    for (id : 0 .. MEMBERS - 1) {
      run MemberSteps(id);
      for (number : 1 .. TERMS) {
        run TermSteps(id, number)
      }
    }
  }
}
