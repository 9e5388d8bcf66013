// Finds and compares the survivors of a lost quorum, for `mainstayctl recover-quorum`. A survivor
// is a member that responds, or whose data directory can be read.
//
// Invariants  I1 Nothing here changes a member or its files.
// Threads     The functions block, and are called from the main thread.
// Sources     docs/recovery.md#the-quorum-is-lost, and decision D142.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "cmd/ctl/health/endpoint_identity.h"
#include "cmd/utl/stopped_member.h"
#include "raft/places.h"
#include "store/membership/member.h"

namespace mainstay::cmd {

struct Survivor {
  MemberIdentity identity{};
  bool running = false, runs_etcd = false;
  // False only if the member is known to make no backups. A data directory does not record that.
  bool may_make_backups = false;
  bool store_faulty = false;
  bool is_learner = false;
  bool log_incomplete = false;  // True if it has lost WAL entries, and knows it.
  raft::PlaceState places{};
  uint64_t commit_index = 0;
  // The term and the index of the last entry in the Raft log. The entries after `commit_index` may
  // have been acknowledged too. A running etcd does not report this.
  std::optional<std::pair<uint64_t, uint64_t>> last_entry{};
  // See StoppedMemberState. A running member reports only the last one that it has applied.
  std::vector<LoggedRequest> last_requests{};
  int64_t revision = 0;
  // The cluster as this member knows it. If the list needs a login, only the IDs are set.
  std::map<MemberId, membership::Member> members{};
  std::set<uint64_t> connected{};  // The members to which it has a connection.

  uint64_t last_index() const { return last_entry ? last_entry->second : commit_index; }
};

struct Survivors {
  std::vector<Survivor> found;
  std::vector<std::string> silent;  // Each endpoint that did not respond, with the reason.
  // The endpoint of each member that has responded without the metrics which describe it.
  std::map<uint64_t, std::string> unexamined;
  Status objection;  // An error if an endpoint has a quorum, or may have one.
  // The members' names according to running learners, which do not tell the members' URLs.
  std::map<uint64_t, std::string> names_from_learners;

  // Adds the stopped member in `data_dir`. The arguments and errors are those of
  // InspectStoppedMember().
  Status AddDirectory(const std::string& data_dir,
                      const std::string& wal_dir,
                      const std::string& work_dir);
  // Adds the members that respond at `endpoints`, or at a client URL that any survivor knows.
  void AddRunning(const Session& session, const std::vector<std::string>& endpoints);

  // Returns FailedPrecondition if no new cluster should be formed from these survivors. The message
  // says why, and what to do instead.
  Status CheckQuorumIsLost() const;
  // Returns the survivor that certainly has every entry which any survivor knows to be committed.
  // REQUIRES: `found` is not empty.
  const Survivor& Newest() const;

  // Returns the size of the largest group of voters that would count each other in an election.
  // REQUIRES: `found` is not empty.
  int CountVotes() const;
  // Returns another surviving voter that would not count the vote of `survivor`, or null.
  // REQUIRES: `survivor` is an element of `found`.
  const Survivor* FindDisputer(const Survivor& survivor) const;

  // Returns the highest commit index of any survivor.
  uint64_t CommitIndex() const;
  // Returns true if the member `id` is a survivor.
  bool Has(uint64_t id) const;
  // Returns the name and URLs of the member `id`, or null if no survivor has told them.
  const membership::Member* Describe(uint64_t id) const;
  // Returns the name of the member `id`, or else its ID in hexadecimal.
  std::string Name(uint64_t id) const;
};

}  // namespace mainstay::cmd
