#include "member/datadir/etcd_v2.h"

#include <charconv>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "fmt/format.h"
#include "fmt/ranges.h"

#include "base/common/coding.h"
#include "base/common/go_text.h"
#include "base/common/json.h"
#include "base/common/log.h"
#include "member/request/entry_codec.h"
#include "member/request/request_kinds.h"
#include "member/state/version.h"
#include "proto/membershippb/membership.pb.h"

namespace mainstay::server {
namespace {

constexpr char kV2Members[] = "/0/members";
constexpr char kV2Removed[] = "/0/removed_members";
constexpr char kV2Version[] = "/0/version";
constexpr char kV2Attributes[] = "/attributes";
constexpr char kV2RaftAttributes[] = "/raftAttributes";
// A key that etcd's v2 auth API leaves behind even after all v2 users and roles are deleted. The
// key does not count as client data.
constexpr char kV2AuthEnabled[] = "/2/enabled";
// The largest v2 store that is parsed. A limit is needed because parsed JSON can take twelve times
// as much memory as its text.
constexpr size_t kV2StoreBytesMax = 16 << 20;

// Field numbers of etcdserverpb.Request, the protobuf message of a v2 request. The message is
// parsed by hand because etcd 3.7 no longer defines it. The fields that are not listed here are all
// varints.
constexpr uint32_t kV2IdField = 1, kV2MethodField = 2, kV2PathField = 3, kV2ValueField = 4,
                   kV2DirField = 5, kV2PrevValueField = 6, kV2PrevIndexField = 7,
                   kV2RecursiveField = 12, kV2LastField = 17;

std::string V2Strings(std::vector<std::string> list) {
  for (std::string& item : list) {
    item = JsonString(item);
  }
  return fmt::format("[{}]", fmt::join(list, ","));
}

// Returns the JSON of one v2 store node, in the form "<name>":{"Path":<path>,<content>}.
std::string V2Node(std::string_view path, std::string_view content) {
  return fmt::format(R"("{}":{{"Path":"{}",{}}})",
                     path == "/" ? "Root" : path.substr(path.rfind('/') + 1), path, content);
}

std::string V2Key(std::string_view path, std::string_view value) {
  return V2Node(path, R"("Children":null,"Value":)" + JsonString(value));
}

std::string V2Directory(std::string_view path, const std::vector<std::string>& children) {
  return V2Node(path, fmt::format(R"("Children":{{{}}})", fmt::join(children, ",")));
}

// Returns the member ID from a path of the form "<directory>/<hex ID><suffix>", or nullopt for any
// other path.
std::optional<MemberId> IdInV2Path(std::string_view path,
                                   const std::string& directory,
                                   std::string_view suffix) {
  if (!path.starts_with(directory + "/")) {
    return std::nullopt;
  }
  const char* const end = path.data() + path.size();
  uint64_t id = 0;
  const auto [rest, error] = std::from_chars(path.data() + directory.size() + 1, end, id, 16);
  return error == std::errc() && id != 0 && std::string_view(rest, end) == suffix
             ? std::optional(MemberId(id))
             : std::nullopt;
}

// Adds the path and value of every key below `node` to `keys`. The recursion is safe, because the
// JSON parser limits the nesting depth.
void CollectV2Keys(const Json& node,
                   const std::string& path,
                   std::map<std::string, std::string>* keys) {
  const Json children = node["Children"];
  if (children.is_null()) {
    (*keys)[path] = node["Value"].String();
    return;
  }
  for (const std::string& name : children.FieldNames()) {
    CollectV2Keys(children[name], path + "/" + name, keys);
  }
}

// Returns true for a key that a v2 client stored. Everything below /0 is etcd's own metadata.
bool IsV2ClientKey(std::string_view path) {
  return !path.starts_with("/0/") && path != kV2AuthEnabled;
}

Status LoadV2Key(const std::string& path, const std::string& value, membership::View* view) {
  if (path == kV2Version) {
    view->cluster_version = value;
  } else if (const auto removed = IdInV2Path(path, kV2Removed, "")) {
    view->removed.insert(*removed);
  } else if (const auto peer = IdInV2Path(path, kV2Members, kV2RaftAttributes)) {
    MS_ASSIGN_OR_RETURN(membership::Member part, membership::MemberFromJson(value));
    membership::Member& member = view->members[*peer];
    member.id = *peer;
    member.peer_urls = std::move(part.peer_urls);
    member.is_learner = part.is_learner;
  } else if (const auto named = IdInV2Path(path, kV2Members, kV2Attributes)) {
    MS_ASSIGN_OR_RETURN(membership::Member part, membership::MemberFromJson(value));
    membership::Member& member = view->members[*named];
    member.name = std::move(part.name);
    member.client_urls = std::move(part.client_urls);
  }
  return absl::OkStatus();
}

V2Request TranslatedV2(uint64_t id, RequestKind kind, const std::string& request) {
  return {V2Request::Kind::kTranslated,
          EncodeEntry({.id = id}, static_cast<uint32_t>(kind), request)};
}

V2Request TranslateV2Put(uint64_t id, std::string_view path, std::string_view value) {
  if (path == kV2AuthEnabled) {
    return TranslatedV2(id, RequestKind::kRange, "");
  }
  if (path == kV2Version) {
    if (!ParseServerVersion(value)) {
      return {};
    }
    membershippb::ClusterVersionSetRequest request;
    request.set_ver(std::string(value));
    return TranslatedV2(id, RequestKind::kClusterVersionSet, request.SerializeAsString());
  }
  const std::optional<MemberId> member = IdInV2Path(path, kV2Members, kV2Attributes);
  if (!member) {
    return {.kind = V2Request::Kind::kClientData, .path = std::string(path)};
  }
  const StatusOr<membership::Member> attributes = membership::MemberFromJson(value);
  if (!attributes.ok()) {
    return {};
  }
  membershippb::ClusterMemberAttrSetRequest request;
  request.set_member_id(member->value());
  request.mutable_member_attributes()->set_name(attributes->name);
  for (const std::string& url : attributes->client_urls) {
    request.mutable_member_attributes()->add_client_urls(url);
  }
  return TranslatedV2(id, RequestKind::kClusterMemberAttrSet, request.SerializeAsString());
}

}  // namespace

std::string EncodeV2Store(const membership::View& cluster) {
  std::vector<std::string> members, removed;
  for (const auto& [id, member] : cluster.members) {
    const std::string path = fmt::format("{}/{:x}", kV2Members, id.value());
    const std::string for_peers = fmt::format(R"({{"peerURLs":{},"isLearner":{}}})",
                                              V2Strings(member.peer_urls), member.is_learner);
    const std::string for_clients = fmt::format(
        R"({{"name":{},"clientURLs":{}}})", JsonString(member.name), V2Strings(member.client_urls));
    members.push_back(V2Directory(path, {V2Key(path + kV2RaftAttributes, for_peers),
                                         V2Key(path + kV2Attributes, for_clients)}));
  }
  for (const MemberId id : cluster.removed) {
    removed.push_back(V2Key(fmt::format("{}/{:x}", kV2Removed, id.value()), ""));
  }
  std::vector<std::string> parts = {V2Directory(kV2Members, members),
                                    V2Directory(kV2Removed, removed)};
  if (!cluster.cluster_version.empty()) {
    parts.push_back(V2Key(kV2Version, cluster.cluster_version));
  }
  // Omit the statistics and the event history that etcd's own JSON has. etcd does not need them: it
  // keeps its existing values for any fields that are missing from the JSON.
  return fmt::format(R"({{{},"CurrentVersion":2}})",
                     V2Directory("/", {V2Directory("/0", parts), V2Directory("/1", {})}));
}

StatusOr<membership::View> DecodeV2Store(std::string_view json,
                                         std::set<std::string>* client_keys) {
  if (json.size() > kV2StoreBytesMax) {
    return FailedPrecondition(
        fmt::format("the snapshot holds too much v2 data to be read: {} bytes, and the limit is {}",
                    json.size(), kV2StoreBytesMax));
  }
  const Json store(json);
  std::map<std::string, std::string> keys;
  CollectV2Keys(store["Root"], "", &keys);
  if (!store.ok() || keys.empty()) {
    return DataLoss("the snapshot's v2 store is malformed");
  }
  membership::View view;
  for (const auto& [path, value] : keys) {
    if (IsV2ClientKey(path)) {
      client_keys->insert(path);
    }
    MS_RETURN_IF_ERROR(LoadV2Key(path, value, &view));
  }
  for (const auto& [id, member] : view.members) {
    if (member.id != id || view.removed.contains(id)) {
      return DataLoss(
          fmt::format("the snapshot's v2 store contradicts itself about member {:x}", id.value()));
    }
  }
  return view;
}

V2Request ReadV2Request(std::string_view data) {
  if (!data.starts_with(static_cast<char>(VarintTag(kV2IdField)))) {
    return {};
  }
  uint64_t id = 0;
  std::string_view method, path, value;
  bool directory = false, conditional = false, recursive = false;
  WireReader r(data);
  while (r.Next()) {
    const bool is_text = (r.field() >= kV2MethodField && r.field() <= kV2ValueField) ||
                         r.field() == kV2PrevValueField;
    if (r.field() > kV2LastField || r.type() != (is_text ? WireType::kBytes : WireType::kVarint)) {
      return {};
    }
    if (r.field() == kV2IdField) {
      id = r.varint();
    } else if (r.field() == kV2MethodField) {
      method = r.bytes();
    } else if (r.field() == kV2PathField) {
      path = r.bytes();
    } else if (r.field() == kV2ValueField) {
      value = r.bytes();
    } else if (r.field() == kV2DirField) {
      directory = r.varint() != 0;
    } else if (r.field() == kV2PrevValueField) {
      conditional = conditional || !r.bytes().empty();
    } else if (r.field() == kV2PrevIndexField) {
      conditional = conditional || r.varint() != 0;
    } else if (r.field() == kV2RecursiveField) {
      recursive = r.varint() != 0;
    }
  }
  if (!r.ok()) {
    return {};
  }
  if (method == "PUT" && !directory) {
    return TranslateV2Put(id, path, value);
  }
  if (method == "POST") {
    // A POST creates a key below `path`, and etcd names the new key after the v2 store's current
    // index. This function does not know the index, so it uses "*" as the name.
    return {.kind = V2Request::Kind::kClientData, .path = std::string(path) + "/*"};
  }
  // The remaining valid methods store no data, so translate them to an empty Range request, which
  // has no effect. One example is QGET, which etcd proposes for each health check under
  // --enable-v2. A PUT gets here only if it just creates a directory.
  if (method != "QGET" && method != "SYNC" && method != "DELETE" && method != "PUT") {
    return {};
  }
  V2Request out = TranslatedV2(id, RequestKind::kRange, "");
  if (method == "DELETE" && !conditional) {
    out.path = path;
    out.removes = recursive ? V2Request::Removes::kTree : V2Request::Removes::kKey;
  }
  return out;
}

bool DecodeAnyEntry(std::string_view data, DecodedEntry* out) {
  V2Request v2 = ReadV2Request(data);
  if (v2.kind == V2Request::Kind::kNone) {
    return DecodeEntry(data, out);
  }
  if (v2.kind == V2Request::Kind::kClientData) {
    MS_LOG(kError, "a v2 client has written a key, which Mainstay does not keep")
        .Str("key", v2.path);
    return false;
  }
  const bool decoded = DecodeEntry(v2.translation.view(), out);
  if (out->rewritten.empty()) {
    // `out->request` points into the translated entry, so let `out` own that buffer.
    out->rewritten = std::move(v2.translation);
  }
  return decoded;
}

}  // namespace mainstay::server
