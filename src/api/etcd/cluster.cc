#include "api/etcd/cluster.h"

#include <utility>

#include "api/rpc/protobuf.h"
#include "api/rpc/service_builder.h"

namespace mainstay::api::cluster {
namespace {

using Kind = member::MemberChange::Kind;

void Fill(etcdserverpb::Member* to, const membership::Member& from) {
  to->set_id(from.id.value());
  to->set_name(from.name);
  to->set_islearner(from.is_learner);
  to->mutable_peerurls()->Add(from.peer_urls.begin(), from.peer_urls.end());
  to->mutable_clienturls()->Add(from.client_urls.begin(), from.client_urls.end());
}

// Builds the fields that all Cluster responses share: a header with revision 0, and the member list
// sorted by ID.
template <class Response>
Response WithMembers(const CallPtr& call, const membership::View& view) {
  Response response;
  FillHeader(response.mutable_header(), MakeHeader(*call, 0));
  for (const auto& [id, member] : view.members) {
    Fill(response.add_members(), member);
  }
  return response;
}

template <class Response>
void Change(const CallPtr& call, member::MemberChange change) {
  const auto respond = [](const CallPtr& c, member::Reply&& r) {
    const auto& result = std::get<member::MembersResult>(r.body);
    auto response = WithMembers<Response>(c, *result.members);
    if constexpr (std::is_same_v<Response, etcdserverpb::MemberAddResponse>) {
      Fill(response.mutable_member(), *result.members->Find(result.changed));
    }
    ReplyWith(c, response);
  };
  ServerOf(*call).ChangeMembers(std::move(change), RespondTo(call, respond));
}

std::vector<std::string> ToList(const google::protobuf::RepeatedPtrField<std::string>& urls) {
  return {urls.begin(), urls.end()};
}

void MemberAdd(const CallPtr& call, const etcdserverpb::MemberAddRequest& add) {
  Change<etcdserverpb::MemberAddResponse>(
      call,
      {.kind = Kind::kAdd, .peer_urls = ToList(add.peerurls()), .is_learner = add.islearner()});
}

void MemberRemove(const CallPtr& call, const etcdserverpb::MemberRemoveRequest& remove) {
  Change<etcdserverpb::MemberRemoveResponse>(call,
                                             {.kind = Kind::kRemove, .id = MemberId(remove.id())});
}

void MemberUpdate(const CallPtr& call, const etcdserverpb::MemberUpdateRequest& update) {
  Change<etcdserverpb::MemberUpdateResponse>(
      call,
      {.kind = Kind::kUpdate, .id = MemberId(update.id()), .peer_urls = ToList(update.peerurls())});
}

void MemberPromote(const CallPtr& call, const etcdserverpb::MemberPromoteRequest& promote) {
  Change<etcdserverpb::MemberPromoteResponse>(
      call, {.kind = Kind::kPromote, .id = MemberId(promote.id())});
}

void MemberList(const CallPtr& call, const etcdserverpb::MemberListRequest& list) {
  const auto respond = [call] {
    ReplyWith(call,
              WithMembers<etcdserverpb::MemberListResponse>(call, *ServerOf(*call).Members()));
  };
  if (list.linearizable() && call->loop().services().starting()) {
    Services::FinishAsNotReady(*call);
  } else if (list.linearizable()) {
    AfterBarrier(call, respond);
  } else {
    respond();
  }
}

}  // namespace

void Register(MethodRegistry& registry) {
  ServiceBuilder service(registry, "Cluster", etcdserverpb::Member::descriptor(),
                         MetricsFrom::kStart);
  service.Add("MemberAdd", MemberAdd, {.routes = {"/v3/cluster/member/add"}});
  service.Add("MemberRemove", MemberRemove, {.routes = {"/v3/cluster/member/remove"}});
  service.Add("MemberUpdate", MemberUpdate, {.routes = {"/v3/cluster/member/update"}});
  service.Add("MemberList", MemberList,
              {.who = Who::kAnyUser, .routes = {"/v3/cluster/member/list"}});
  service.Add("MemberPromote", MemberPromote, {.routes = {"/v3/cluster/member/promote"}});
}

}  // namespace mainstay::api::cluster
