// Shows a known limit of the protocol: with five voters, a forgotten vote can elect a leader that
// lacks a committed entry. This file is one fixed run with every rule switched on. A step whose
// precondition is false would block the run, and the assertion would then not be reached.
// docs/internals/rejoin-model.md says what the run requires of a real cluster.
#define MEMBERS 5
#define TERMS 3
#define ENTRIES 1
#include "protocol.pml"

#define A 0
#define B 1
#define C 2
#define D 3
#define E 4

init {
  member[C].losses_left = 1;

  // A leads term 1, and all members have its entry.
  Campaign(A, 1); Vote(B, A, 1); Vote(D, A, 1);
  Append(A, 1, 0); Append(B, 1, 0); Append(C, 1, 0); Append(D, 1, 0); Append(E, 1, 0);

  // After one failed campaign, E campaigns in term 3. Only C receives the request in time.
  Campaign(E, 3); Vote(C, E, 3);

  // C loses its data directory. A, B and D are still in term 1 and form a majority. C therefore
  // moves to term 2, although its vote was a promise to ignore the leaders of terms below 3.
  LoseData(C, 0);
  FindLeader(C, 1);

  // A wins term 2 without C. It commits an entry with the acknowledgments of C and D.
  Campaign(A, 2); Vote(B, A, 2); Vote(D, A, 2);
  Append(A, 2, 1); Append(C, 2, 1); Append(D, 2, 1);

  // B lacks that entry, and now receives E's request. E wins with B's vote and C's forgotten vote.
  Vote(B, E, 3)
}
