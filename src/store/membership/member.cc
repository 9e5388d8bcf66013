#include "store/membership/member.h"

#include <algorithm>

#include "fmt/format.h"
#include "openssl/evp.h"

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/json.h"
#include "base/common/json_writer.h"
#include "base/common/text.h"

namespace mainstay::membership {
namespace {

uint64_t Sha1Head(std::string_view bytes) {
  unsigned char digest[EVP_MAX_MD_SIZE];
  unsigned int length = 0;
  MS_CHECK(EVP_Digest(bytes.data(), bytes.size(), digest, &length, EVP_sha1(), nullptr) == 1);
  MS_CHECK_EQ(length, 20U);
  return LoadBE64(reinterpret_cast<const char*>(digest));
}

Member ReadMember(const Json& json) {
  Member member;
  member.id = MemberId(json["id"].Unsigned());
  member.peer_urls = json["peerURLs"].Strings();
  member.is_learner = json["isLearner"].Bool();
  member.name = json["name"].String();
  member.client_urls = json["clientURLs"].Strings();
  return member;
}

}  // namespace

MemberId ComputeMemberId(std::vector<std::string> peer_urls,
                         std::string_view token,
                         std::optional<int64_t> unix_seconds) {
  std::sort(peer_urls.begin(), peer_urls.end());
  std::string input = Join(peer_urls, "").append(token);
  if (unix_seconds.has_value()) {
    input += std::to_string(*unix_seconds);
  }
  return MemberId(Sha1Head(input));
}

ClusterId ComputeClusterId(std::vector<MemberId> ids) {
  std::sort(ids.begin(), ids.end());
  std::string input;
  for (const MemberId id : ids) {
    AppendBE64(&input, id.value());
  }
  return ClusterId(Sha1Head(input));
}

std::string MemberToJson(const Member& member) {
  return ChangeContextToJson({.member = member, .is_promote = false});
}

StatusOr<Member> MemberFromJson(std::string_view json) {
  MS_ASSIGN_OR_RETURN(ChangeContext context, ChangeContextFromJson(json));
  return std::move(context.member);
}

StatusOr<std::vector<Member>> MembersFromJson(std::string_view json) {
  std::vector<Member> out;
  const Json list(json);
  for (const Json& item : list.Items()) {
    out.push_back(ReadMember(item));
  }
  if (!list.ok()) {
    return DataLoss(fmt::format("membership: malformed member list: {}", json.substr(0, 200)));
  }
  return out;
}

std::string ChangeContextToJson(const ChangeContext& context) {
  const Member& member = context.member;
  JsonWriter out = JsonObject(JsonEscapes::kMarshal);
  out.Add("id", member.id.value()).Key("peerURLs").BeginArray();
  for (const std::string& url : member.peer_urls) {
    out.Value(url);
  }
  out.EndOrNull()
      .AddIfSet("isLearner", member.is_learner)
      .AddIfSet("name", member.name)
      .AddIfSet("clientURLs", member.client_urls)
      .AddIfSet("isPromote", context.is_promote);
  if (context.learners_max) {
    out.Add("maxLearners", *context.learners_max);
  }
  return out.Finish();
}

StatusOr<ChangeContext> ChangeContextFromJson(std::string_view json) {
  const Json object(json);
  ChangeContext out{.member = ReadMember(object), .is_promote = object["isPromote"].Bool()};
  if (const Json limit = object["maxLearners"]; limit.exists()) {
    out.learners_max = limit.Unsigned();
  }
  if (!object.ok()) {
    return DataLoss(fmt::format("membership: malformed member JSON: {}", json.substr(0, 200)));
  }
  return out;
}

}  // namespace mainstay::membership
