// The initial cluster as operators name it, and what must hold of it before a member is made: by a
// first boot, or by restoring a snapshot.
//
// Threads  Any; names are looked up, which may take half a minute.
// Errors   InvalidArgument in etcd's words.
// Sources  etcd-io/etcd:server/config/config.go for the texts.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "base/common/status.h"
#include "base/env/name_service.h"
#include "member/state/options.h"

namespace mainstay::server {

// Peer URLs by member name: membership::ParseInitialCluster().
using UrlsByName = std::map<std::string, std::vector<std::string>>;

// "a=http://10.0.0.1:2380,b=http://10.0.0.2:2380".
std::string InitialClusterText(const UrlsByName& cluster);
std::vector<InitialMember> InitialMembers(const UrlsByName& cluster);

// Of a cluster that is about to begin: it has `name`, whose URLs are those that it will advertise,
// and no URL twice.
Status CheckNewCluster(const std::string& name,
                       const std::vector<std::string>& advertised,
                       const UrlsByName& cluster,
                       NameService& names);
// Checks the flags with which a new member joins a running cluster.
Status CheckJoinedCluster(const std::string& name, const UrlsByName& cluster);

// OK if both lists lead to the same addresses; else how they differ.
Status CompareUrls(std::vector<std::string> a, std::vector<std::string> b, NameService& names);

}  // namespace mainstay::server
