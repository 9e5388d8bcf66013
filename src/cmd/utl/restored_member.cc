#include "cmd/utl/restored_member.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "fmt/format.h"

#include "base/common/text.h"
#include "base/common/url.h"
#include "base/env/file_system.h"
#include "base/env/name_service.h"
#include "base/x509/names.h"
#include "cmd/utl/snapshot_source.h"
#include "store/membership/buckets.h"
#include "store/membership/member.h"
#include "store/snapshot/bolt_reader.h"

namespace mainstay::cmd {
namespace {

StatusOr<std::vector<membership::Member>> ReadSnapshotMembers(const std::string& path) {
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<File> file,
                      PosixFileSystem().Open(path, OpenMode::kRead));
  MS_ASSIGN_OR_RETURN(snapshot::BoltReader reader, snapshot::BoltReader::Open(*file));
  std::vector<membership::Member> members;
  const auto add = [&](std::string_view bucket, std::string_view, std::string_view json) -> Status {
    if (bucket == membership::kMembersBucket) {
      MS_ASSIGN_OR_RETURN(members.emplace_back(), membership::MemberFromJson(json));
    }
    return absl::OkStatus();
  };
  MS_RETURN_IF_ERROR(reader.Walk([](std::string_view) { return absl::OkStatus(); }, add, "key"));
  return members;
}

// Returns the cluster that consists of the voters among `members`.
StatusOr<NewCluster> ClusterOfVoters(const std::vector<membership::Member>& members) {
  NewCluster out;
  for (const membership::Member& member : members) {
    MS_ASSIGN_OR_RETURN(std::vector<std::string> urls, membership::ParseUrls(member.peer_urls));
    if (member.is_learner || !member.IsStarted()) {
      out.left_out.push_back(Join(urls, ","));
    } else if (!out.members.emplace(member.name, std::move(urls)).second) {
      return FailedPrecondition(fmt::format(
          "several members of the backup are named {}; list the members in --initial-cluster",
          member.name));
    }
  }
  if (out.members.empty()) {
    return FailedPrecondition("the backup names no voter; list the members in --initial-cluster");
  }
  return out;
}

// Returns the cluster that --initial-cluster describes.
StatusOr<NewCluster> ClusterOfFlag(const FlagSet& flags) {
  NewCluster out;
  MS_ASSIGN_OR_RETURN(out.members,
                      membership::ParseInitialCluster(flags.String("initial-cluster")));
  return out;
}

// Returns the names in the form of LineageRecord::members.
std::string SortedNames(const std::vector<membership::Member>& members) {
  std::vector<std::string> names;
  for (const membership::Member& member : members) {
    if (member.IsStarted()) {
      names.push_back(member.name);
    }
  }
  std::ranges::sort(names);
  return Join(names, ",");
}

// Returns the backup's voters, unless there is a sign that the cluster has other members now.
StatusOr<NewCluster> ClusterOfBackup(const FlagSet& flags,
                                     const std::string& snapshot,
                                     const std::string& last_names) {
  MS_ASSIGN_OR_RETURN(const auto members, ReadSnapshotMembers(snapshot));
  MS_ASSIGN_OR_RETURN(NewCluster out, ClusterOfVoters(members));
  std::string other;
  if (const std::string variable = FlagOrServerVariable(flags, "initial-cluster");
      !variable.empty()) {
    if (const auto parsed = membership::ParseInitialCluster(variable);
        !parsed.ok() || *parsed != out.members) {
      other = "\n  ETCD_INITIAL_CLUSTER has: " + variable;
    }
  }
  if (!last_names.empty() && last_names != SortedNames(members)) {
    other += "\n  the cluster last had:     " + last_names;
  }
  if (other.empty()) {
    return out;
  }
  return FailedPrecondition(
      fmt::format("it is unclear which members the restored cluster should have:\n"
                  "  the backup has:           {}{}\n"
                  "List all members that will run in --initial-cluster NAME=URL,...",
                  member::InitialClusterText(out.members), other));
}

std::string ChooseClusterToken(const FlagSet& flags) {
  const std::string token = FlagOrServerVariable(flags, "initial-cluster-token");
  return token.empty() ? kDefaultClusterToken : token;
}

// Fails if MAINSTAY_MEMBER_ADDRESS is set and none of the member's peer URLs has its host.
Status CheckMemberAddress(const FlagSet& flags,
                          const std::string& name,
                          const std::vector<std::string>& urls) {
  const auto canonical = [](std::string_view host) {
    return x509::CanonicalAddress(host).value_or(std::string(host));
  };
  const std::string address = FlagOrServerVariable(flags, "member-address");
  const auto has_host = [&](const std::string& url) {
    return canonical(SplitUrl(url).host) == canonical(SplitHostPort(address).host);
  };
  if (address.empty() || std::ranges::any_of(urls, has_host)) {
    return absl::OkStatus();
  }
  return FailedPrecondition(
      fmt::format("member {} has the peer URL {}, but MAINSTAY_MEMBER_ADDRESS is {}", name,
                  Join(urls, ","), address));
}

}  // namespace

StatusOr<NewCluster> ChooseNewCluster(const FlagSet& flags,
                                      const std::string& snapshot,
                                      const std::string& last_names) {
  MS_ASSIGN_OR_RETURN(NewCluster out, flags.Changed("initial-cluster")
                                          ? ClusterOfFlag(flags)
                                          : ClusterOfBackup(flags, snapshot, last_names));
  out.token = ChooseClusterToken(flags);
  return out;
}

StatusOr<NewCluster> FindPlannedCluster(const FlagSet& flags,
                                        const std::string& snapshot,
                                        const RestorePlan& plan) {
  // The variables of a member that joined later differ from the others'. So ETCD_INITIAL_CLUSTER is
  // ignored, and ETCD_INITIAL_CLUSTER_TOKEN is used only if it fits the plan.
  NewCluster out;
  if (flags.Changed("initial-cluster")) {
    MS_ASSIGN_OR_RETURN(out, ClusterOfFlag(flags));
  } else {
    MS_ASSIGN_OR_RETURN(const auto members, ReadSnapshotMembers(snapshot));
    MS_ASSIGN_OR_RETURN(out, ClusterOfVoters(members));
  }
  out.token = ChooseClusterToken(flags);
  if (!flags.Changed("initial-cluster-token") &&
      MembersDigest(out.members, kDefaultClusterToken) == plan.members) {
    out.token = kDefaultClusterToken;
  }
  if (MembersDigest(out.members, out.token) != plan.members) {
    return FailedPrecondition(fmt::format(
        "the plan was made for other members or another token than {} with token {}; give "
        "--initial-cluster and --initial-cluster-token as the first run printed them",
        member::InitialClusterText(out.members), out.token));
  }
  return out;
}

Status IdentifyNewMember(const FlagSet& flags, const NewCluster& cluster, member::Options* member) {
  const std::string listed = member::InitialClusterText(cluster.members);
  member->name = FlagOrServerVariable(flags, "name");
  if (member->name.empty() && cluster.members.size() > 1) {
    return InvalidArgument(fmt::format("give --name, to say which of {} this is", listed));
  }
  if (member->name.empty()) {
    member->name = cluster.members.begin()->first;
  }
  Status status;
  const std::string given = FlagOrServerVariable(flags, "initial-advertise-peer-urls");
  if (const auto own = cluster.members.find(member->name); own == cluster.members.end()) {
    status = InvalidArgument(fmt::format("{} is not among the members {}", member->name, listed));
  } else if (given.empty()) {
    status = CheckMemberAddress(flags, member->name, own->second);
    status.Update(member::CheckJoinedCluster(member->name, cluster.members));
  } else {
    MS_ASSIGN_OR_RETURN(const auto advertised, membership::ParseUrls(Split(given, ',')));
    status = member::CheckNewCluster(member->name, advertised, cluster.members, SystemNames());
  }
  if (!status.ok()) {
    return Annotate(absl::StatusCode::kInvalidArgument, status, "",
                    "; check --name and --initial-advertise-peer-urls, or list the new members in "
                    "--initial-cluster");
  }
  member->initial_cluster = member::InitialMembers(cluster.members);
  member->initial_cluster_token = cluster.token;
  return absl::OkStatus();
}

}  // namespace mainstay::cmd
