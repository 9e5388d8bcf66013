#include "member/datadir/etcd_v2.h"

#include <array>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "absl/functional/function_ref.h"
#include "fmt/format.h"

#include "base/common/coding.h"
#include "base/common/json.h"
#include "base/common/json_writer.h"
#include "base/common/log.h"
#include "base/common/text.h"
#include "member/request/entry_codec.h"
#include "member/request/request_kinds.h"
#include "proto/membershippb/membership.pb.h"

namespace mainstay::member {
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
// as much memory as its text. The members need only kilobytes, so only the keys of v2 clients can
// reach it.
constexpr size_t kV2StoreBytesMax = 16 << 20;

// Field numbers of etcdserverpb.Request, the protobuf message of a v2 request. The message is
// parsed by hand because etcd 3.7 no longer defines it. The fields that are not listed here are all
// varints.
constexpr uint32_t kV2IdField = 1, kV2MethodField = 2, kV2PathField = 3, kV2ValueField = 4,
                   kV2DirField = 5, kV2PrevValueField = 6, kV2PrevIndexField = 7,
                   kV2RecursiveField = 12, kV2LastField = 17;

// Opens a node of the v2 store, which is a field of its directory's "Children".
JsonWriter& BeginV2Node(JsonWriter& out, std::string_view path) {
  return out.Key(path == "/" ? "Root" : path.substr(path.rfind('/') + 1))
      .BeginObject()
      .Add("Path", path);
}

void AddV2Key(JsonWriter& out, std::string_view path, std::string_view value) {
  BeginV2Node(out, path).Add("Children", kJsonNull).Add("Value", value).End();
}

void AddV2Directory(JsonWriter& out,
                    std::string_view path,
                    absl::FunctionRef<void()> add_children) {
  BeginV2Node(out, path).Key("Children").BeginObject();
  add_children();
  out.End().End();
}

void AddV2Member(JsonWriter& out, MemberId id, const membership::Member& member) {
  const std::string path = fmt::format("{}/{:x}", kV2Members, id.value());
  AddV2Directory(out, path, [&] {
    AddV2Key(out, path + kV2RaftAttributes,
             JsonObject(JsonEscapes::kMarshal)
                 .Add("peerURLs", member.peer_urls)
                 .Add("isLearner", member.is_learner)
                 .Finish());
    AddV2Key(out, path + kV2Attributes,
             JsonObject(JsonEscapes::kMarshal)
                 .Add("name", member.name)
                 .Add("clientURLs", member.client_urls)
                 .Finish());
  });
}

void AddV2Cluster(JsonWriter& out, const membership::View& cluster) {
  AddV2Directory(out, kV2Members, [&] {
    for (const auto& [id, member] : cluster.members) {
      AddV2Member(out, id, member);
    }
  });
  AddV2Directory(out, kV2Removed, [&] {
    for (const MemberId id : cluster.removed) {
      AddV2Key(out, fmt::format("{}/{:x}", kV2Removed, id.value()), "");
    }
  });
  if (!cluster.cluster_version.empty()) {
    AddV2Key(out, kV2Version, cluster.cluster_version);
  }
}

// Returns the member ID from a path of the form "<directory>/<hex ID><suffix>", or nullopt for any
// other path.
std::optional<MemberId> IdInV2Path(std::string_view path,
                                   const std::string& directory,
                                   std::string_view suffix) {
  if (!path.starts_with(directory + "/") || !path.ends_with(suffix)) {
    return std::nullopt;
  }
  path.remove_suffix(suffix.size());
  path.remove_prefix(std::min(path.size(), directory.size() + 1));
  const uint64_t id = ToInteger<uint64_t>(path, 16).value_or(0);
  // No member has the ID 0, which stands for no member in Raft.
  return id != 0 ? std::optional(MemberId(id)) : std::nullopt;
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
  // An empty Range request has no effect. The key holds no client data, so it may be dropped.
  if (path == kV2AuthEnabled) {
    return TranslatedV2(id, RequestKind::kRange, "");
  }
  if (path == kV2Version) {
    // Report a malformed version as no v2 request, so that it never becomes the cluster version.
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
  const std::vector<std::string>& urls = attributes->client_urls;
  request.mutable_member_attributes()->mutable_client_urls()->Add(urls.begin(), urls.end());
  return TranslatedV2(id, RequestKind::kClusterMemberAttrSet, request.SerializeAsString());
}

}  // namespace

std::string EncodeV2Store(const membership::View& cluster) {
  JsonWriter out = JsonObject(JsonEscapes::kMarshal);
  AddV2Directory(out, "/", [&] {
    AddV2Directory(out, "/0", [&] { AddV2Cluster(out, cluster); });
    // etcd's v2 store always has this directory, which holds the keys of v2 clients.
    AddV2Directory(out, "/1", [] {});
  });
  // Omit the statistics and the event history that etcd's own JSON has. etcd does not need them: it
  // keeps its existing values for any fields that are missing from the JSON.
  return out.Add("CurrentVersion", 2).Finish();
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
  // A valid store lists at least one member. An empty result would replace the real membership.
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
    // `id` is set only by the key raftAttributes. A member without that key would have no peer
    // URLs. A member that is also listed as removed would count toward the quorum, but be refused
    // by its peers.
    if (member.id != id || view.removed.contains(id)) {
      return DataLoss(
          fmt::format("the snapshot's v2 store contradicts itself about member {:x}", id.value()));
    }
  }
  return view;
}

V2Request ReadV2Request(std::string_view data) {
  // etcd's encoder begins every v2 request with its ID. This test keeps the call cheap for v3
  // entries. The loop below then requires every field to have its v2 type, because a v3 request can
  // begin with an ID too.
  if (!data.starts_with(static_cast<char>(VarintTag(kV2IdField)))) {
    return {};
  }
  // The last value of each field, by field number.
  std::array<uint64_t, kV2LastField + 1> numbers{};
  std::array<std::string_view, kV2LastField + 1> texts{};
  bool conditional = false;
  WireReader r(data);
  while (r.Next()) {
    const bool is_text = (r.field() >= kV2MethodField && r.field() <= kV2ValueField) ||
                         r.field() == kV2PrevValueField;
    if (r.field() > kV2LastField || r.type() != (is_text ? WireType::kBytes : WireType::kVarint)) {
      return {};
    }
    numbers[r.field()] = r.varint();
    texts[r.field()] = r.bytes();
    // A DELETE with a previous value or index may have failed. If it counted as a removal, a
    // takeover could overlook a v2 key that still exists, and lose it without a warning.
    conditional =
        conditional || !texts[kV2PrevValueField].empty() || numbers[kV2PrevIndexField] != 0;
  }
  if (!r.ok()) {
    return {};
  }
  const uint64_t id = numbers[kV2IdField];
  const std::string_view method = texts[kV2MethodField], path = texts[kV2PathField];
  if (method == "PUT" && numbers[kV2DirField] == 0) {
    return TranslateV2Put(id, path, texts[kV2ValueField]);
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
    out.removes =
        numbers[kV2RecursiveField] != 0 ? V2Request::Removes::kTree : V2Request::Removes::kKey;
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
  // If DecodeEntry() has re-encoded the entry, `out` owns that copy and points into it already.
  if (out->rewritten.empty()) {
    // `out->request` points into the translated entry, so let `out` own that buffer.
    out->rewritten = std::move(v2.translation);
  }
  return decoded;
}

}  // namespace mainstay::member
