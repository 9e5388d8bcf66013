// Validates --initial-cluster and related flags before a member is created, either by its first
// startup or by a snapshot restore.
//
// Threads     All functions are thread-safe. Those that take a NameService may block for 30 seconds
//             on a DNS lookup.
// Errors      Failures are InvalidArgument with etcd's error texts.
// Sources     The error texts are from etcd, server/config/config.go.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "base/common/status.h"
#include "base/env/name_service.h"
#include "member/state/options.h"

namespace mainstay::member {

// The peer URLs of each member by name, as membership::ParseInitialCluster() returns them.
using UrlsByName = std::map<std::string, std::vector<std::string>>;

// Formats `cluster` in flag syntax, such as "a=http://10.0.0.1:2380,b=http://10.0.0.2:2380".
std::string InitialClusterText(const UrlsByName& cluster);
// Converts `cluster` to the form that Options::initial_cluster uses.
std::vector<InitialMember> InitialMembers(const UrlsByName& cluster);

// Checks the flags for a new cluster. `cluster` (from --initial-cluster) must list this member's
// `name` with the peer URLs in `advertised`. No URL may appear twice.
Status CheckNewCluster(const std::string& name,
                       const std::vector<std::string>& advertised,
                       const UrlsByName& cluster,
                       NameService& names);
// Checks the flags with which a new member joins a running cluster. `cluster` (from
// --initial-cluster) must list this member's `name`, and no URL may appear twice. As in etcd, the
// advertised URLs are not checked here, because `member add` has already told the cluster where
// this member is.
Status CheckJoinedCluster(const std::string& name, const UrlsByName& cluster);

// Returns OK if the lists are equally long and each URL shares an address with a URL of the other
// list. Otherwise returns an error that describes the difference. One shared address is enough, so
// that a name with an IPv4 and an IPv6 address matches either.
Status CompareUrls(std::vector<std::string> a, std::vector<std::string> b, NameService& names);

}  // namespace mainstay::member
