#include "tests/fuzz/member/peer_traffic.h"

#include <utility>

#include "base/common/coding.h"
#include "member/repair/store_repair.h"
#include "member/replication/snapshot_file.h"
#include "member/request/entry_codec.h"
#include "member/transport/compression.h"
#include "member/transport/stream_codec.h"
#include "proto/mainstay/peer.pb.h"
#include "raft/codec.h"
#include "tests/fuzz/member/api_client.h"
#include "tests/fuzz/member/requests.h"

namespace mainstay::fuzzing {
namespace {

// A snapshot of another member of the same cluster.
struct DonorSnapshot {
  raft::SnapshotMeta meta;
  std::string database, segments;
};

std::string ReadAll(ByteStream& stream) {
  std::string out;
  for (std::string part; stream.Read(64 << 10, &part).ok() && !part.empty(); part.clear()) {
    out += part;
  }
  return out;
}

// Returns a snapshot with keys, leases, users and roles. Its log is longer than that of most inputs.
DonorSnapshot MakeDonorSnapshot() {
  Input defaults(nullptr, 0);
  MemberRig rig(MemberOptions(3, defaults));
  rig.AwaitLeadership();
  ApiClient client(rig);
  std::vector<const char*> paths = {
      "Lease/LeaseGrant",         "Auth/UserAdd", "Auth/RoleAdd",  "Auth/UserGrantRole",
      "Auth/RoleGrantPermission", "KV/Put",       "KV/DeleteRange"};
  paths.resize(40, "KV/Put");
  for (const char* path : paths) {
    const api::Method& method =
        *client.services().methods().Find(std::string("/etcdserverpb.") + path);
    client.Begin(method, BuildMessage(method.request_type, rig.server(), defaults), "");
    client.Settle();
  }
  const member::PinnedState state = rig.server().PinState();
  // Only one format of a source may be read.
  const auto source = [&state] {
    return member::OpenSnapshotForPeer(state, {}, [] { return Status(); }).value();
  };
  return {{state.conf_state, state.applied_index, state.applied_term},
          ReadAll(*source().database),
          ReadAll(*source().segments)};
}

}  // namespace

std::vector<MemberId> PeersOf(const member::Server& server) {
  std::vector<MemberId> peers;
  for (const auto& [id, member] : server.Members()->members) {
    if (id != server.Header().member_id) {
      peers.push_back(id);
    }
  }
  return peers;
}

MemberId PeerTraffic::Sender() {
  const std::vector<MemberId> peers = PeersOf(rig_.server());
  if (peers.empty() || in_.OneIn(16)) {
    return in_.Pick({MemberId(7), MemberId(0), kRemovedMember, rig_.server().Header().member_id});
  }
  return in_.Pick(peers);
}

uint64_t PeerTraffic::Near(uint64_t usual) {
  return in_.OneIn(6) ? in_.Pick<uint64_t>({usual + 1, usual - 1, usual + 2, usual + 50, 0, 1,
                                            999'999'999'999'999'999, UINT64_MAX})
                      : usual;
}

std::string PeerTraffic::Claim(MemberId from) {
  const std::string own = rig_.peers.host->LineageClaimFor(from);
  return in_.OneIn(8) ? in_.Edited(own) : own;
}

Buffer PeerTraffic::ConfChange() {
  membership::ChangeContext context{
      .member = {.id = in_.OneIn(2) ? MemberId(7) : PickMember(rig_.server(), in_),
                 .peer_urls = {in_.Pick({"http://m7:2380", "http://m2:2380", "m7"})},
                 .is_learner = in_.OneIn(2)},
      .is_promote = in_.OneIn(4)};
  const auto type = static_cast<raft::ConfChangeType>(in_.Byte() % 4);
  return raft::EncodeConfChange(
      {1, type, context.member.id, Buffer::Copy(in_.Edited(ChangeContextToJson(context)))});
}

raft::Entry PeerTraffic::Entry(Term term, Index index) {
  if (in_.OneIn(6)) {
    const auto type = in_.OneIn(8) ? raft::EntryType::kConfChangeV2 : raft::EntryType::kConfChange;
    return {term, index, type, ConfChange()};
  }
  const auto kind = static_cast<uint32_t>(in_.Pick(member::kRequestKinds).kind);
  const google::protobuf::FieldDescriptor* const field =
      NewMessage("etcdserverpb.InternalRaftRequest")
          ->GetDescriptor()
          ->FindFieldByNumber(static_cast<int>(kind));
  const std::string type(field->message_type()->full_name());
  const Buffer data = member::EncodeEntry({.id = 1 + uint64_t{in_.Byte()}}, kind,
                                          BuildMessage(type, rig_.server(), in_));
  return {term, index, raft::EntryType::kNormal,
          in_.OneIn(4) ? Buffer::Copy(in_.Edited(std::string(data.view()))) : data};
}

raft::MessageType PeerTraffic::RaftMessageType() {
  return in_.OneIn(2) ? static_cast<raft::MessageType>(in_.Byte() % 24)
                      : in_.Pick({raft::MessageType::kProp, raft::MessageType::kApp});
}

raft::Message PeerTraffic::RaftMessage(MemberId from, raft::MessageType type) {
  using enum raft::MessageType;
  const member::MemberStatus status = rig_.server().GetStatus();
  const bool forwarded = type == kProp || type == kReadIndex;
  // Only the leader sends these messages, so another sender needs a new term.
  const bool deposes =
      (type == kApp || type == kHeartbeat || type == kSnap) && status.leader != from;
  raft::Message message{.type = type,
                        .to = in_.OneIn(32) ? from : rig_.server().Header().member_id,
                        .from = from,
                        .term = Term(Near(forwarded ? 0 : status.raft_term + (deposes ? 1 : 0))),
                        .log_term = Term(Near(rig_.server().Header().raft_term)),
                        .index = Index(Near(status.raft_index))};
  const int entries = forwarded || type == kApp || in_.OneIn(4) ? in_.Pick({1, 1, 2, 0}) : 0;
  for (Index index = message.index; std::cmp_less(message.entries.size(), entries);) {
    index = Index(Near(index.value() + 1));
    message.entries.push_back(Entry(Term(Near(message.term.value())), index));
  }
  message.commit = Index(Near(message.index.value() + message.entries.size()));
  message.reject = in_.OneIn(4);
  message.reject_hint = Index(message.reject ? Near(status.raft_index) : 0);
  if (in_.OneIn(4)) {
    message.context = Buffer::Copy(in_.OneIn(2) ? in_.ShortText() : "CampaignTransfer");
  }
  if (in_.OneIn(4)) {
    message.extension = Buffer::Copy(BuildMessage("mainstay.MessageExtension", rig_.server(), in_));
  }
  return message;
}

std::string PeerTraffic::SnapshotBody(MemberId from, bool segments) {
  static const DonorSnapshot donor = MakeDonorSnapshot();
  raft::Message message = RaftMessage(from, raft::MessageType::kSnap);
  message.snapshot = raft::Snapshot{donor.meta};
  message.snapshot->meta.index = Index(Near(donor.meta.index.value()));
  if (in_.OneIn(8)) {
    message.snapshot->meta.conf_state.voters.back() = Sender();
  }
  std::string data = segments ? donor.segments : donor.database;
  // Most of a bbolt file is unused, so damage only the places that hold something.
  for (int edits = in_.Byte() % 8 - 3; edits > 0; --edits) {
    const size_t at = data.find_first_not_of('\0', in_.Number() % data.size());
    data[std::min(at + in_.Byte(), data.size()) % data.size()] = static_cast<char>(in_.Byte());
  }
  BufferChain body;
  transport::AppendFrame(message, &body);
  return body.ToString() + data;
}

transport::Call PeerTraffic::Call() {
  const member::Server& server = rig_.server();
  const auto words = [this](std::initializer_list<uint64_t> usual) {
    std::string out;
    for (const uint64_t word : usual) {
      AppendBE64(&out, Near(word));
    }
    return out;
  };
  switch (in_.Byte() % 11) {
    case 0:
      return {"GET", in_.Pick({"/members", "/version", "/downgrade/enabled", "/raft/probing",
                               "/mainstay/state-hash", "/mainstay/features", "/mainstay/report",
                               "/mainstay/history", "/mainstay/segments", "/raft", "/leases"})};
    case 1:
      return {"GET", in_.Pick<std::string>({"/raft/stream/message/", "/raft/stream/msgapp/"}) +
                         HexId(Sender().value())};
    case 2:
      return {"GET", "/members/hashkv", "", "{\"revision\":" + std::to_string(Near(1)) + "}"};
    case 3:
      return {"POST", "/members/promote/" + std::to_string(Sender().value())};
    case 4:
      return {"POST", "/leases", "",
              BuildMessage("etcdserverpb.LeaseKeepAliveRequest", server, in_)};
    case 5:
      return {"POST", "/leases/internal", "",
              BuildMessage("leasepb.LeaseInternalRequest", server, in_)};
    case 6:
      return {"POST", "/mainstay/lease-deadlines", "",
              words({server.GetStatus().raft_term - 1, 1, 1'000'000'000})};
    case 7: {
      StoreRequest request;
      request.set_member_id(Sender().value());
      request.set_applied_index(Near(1));
      return {"POST", "/mainstay/store", "", request.SerializeAsString()};
    }
    case 8:
      return {"POST", "/mainstay/revision-reads", "",
              BuildMessage("mainstay.RevisionReads", server, in_)};
    default:
      const std::string name = in_.Pick({"Clients", "KillClient", "Watchers", "SlowRequests",
                                         "Traffic", "Diagnostics", "KeyHistory", "RevisionAtTime",
                                         "LeaseHolders", "Locks", "BackupList", "AuthState"});
      const std::string type =
          name == "AuthState" ? "QuotaList" : name;  // Both requests are empty.
      return {"POST", "/mainstay/admin/" + name, "",
              BuildMessage("mainstay." + type + "Request", server, in_)};
  }
}

std::string PeerTraffic::Http(MemberId from, const transport::Call& call, bool compressed) {
  const ResponseHeader self = rig_.server().Header();
  std::string head = call.method + " " + call.path + " HTTP/1.1\r\nHost: m1" +
                     "\r\nX-Server-From: " + HexId(from.value()) +
                     "\r\nX-Raft-To: " + HexId(self.member_id.value()) +
                     "\r\nX-Etcd-Cluster-ID: " + HexId(self.cluster_id.value()) +
                     "\r\nX-Server-Version: 3.7.0\r\nX-Min-Cluster-Version: 3.0.0" +
                     "\r\nX-PeerURLs: http://m7:2380,https://[::1]:2380" +
                     (compressed ? "\r\nX-Mainstay-Compression: zstd" : "");
  head += "\r\nX-Mainstay-History: " + Claim(from);
  head = in_.OneIn(4) ? in_.Edited(head) : head;
  const std::string body = in_.OneIn(2) ? in_.Edited(call.body) : call.body;
  return head + "\r\nContent-Length: " + std::to_string(body.size()) + "\r\n\r\n" + body;
}

std::string PeerTraffic::Request() {
  const MemberId from = Sender();
  const bool compressed = in_.OneIn(2);
  const int route = in_.Byte() % 10;
  if (route < 4) {
    const std::string body = raft::EncodeMessage(RaftMessage(from, RaftMessageType())).ToString();
    return Http(from, {"POST", "/raft", "", body}, compressed);
  }
  if (route == 4) {
    const bool segments = in_.OneIn(2);
    return Http(from,
                {"POST", segments ? "/mainstay/segments" : "/raft/snapshot", "",
                 SnapshotBody(from, segments)},
                compressed);
  }
  return Http(from, Call(), compressed);
}

StreamResponse PeerTraffic::Stream() {
  using transport::StreamType;
  const std::vector<MemberId> peers = PeersOf(rig_.server());
  StreamResponse out{peers.empty() ? MemberId(7) : in_.Pick(peers),
                     in_.Pick({StreamType::kMessage, StreamType::kMsgAppV2})};
  if (in_.OneIn(16)) {
    out.status = in_.Pick({403, 404, 410, 412});
    out.body = in_.Edited(in_.Pick({"removed member\n", "cluster ID mismatch\n",
                                    "history mismatch\n", "incompatible version\n"}));
    return out;
  }
  out.headers.Add("x-server-version", in_.OneIn(16) ? in_.Edited("3.7.0") : "3.7.0");
  out.headers.Add("x-mainstay-history", Claim(out.from));
  out.headers.Add("x-mainstay-heartbeat-ms", std::to_string(Near(125)));
  transport::EntryCompressor compressor;
  const bool compresses = in_.OneIn(2);
  transport::StreamEncoder encoder(out.type, compresses ? &compressor : nullptr);
  if (compresses) {
    out.headers.Add(transport::kCompressionHeader, transport::kZstd);
  }
  BufferChain frames;
  encoder.EncodeHeartbeat(&frames);
  for (int count = in_.Pick({1, 1, 2}); count > 0; --count) {
    const bool appends_only = out.type == StreamType::kMsgAppV2;
    encoder.Encode(
        RaftMessage(out.from, appends_only ? raft::MessageType::kApp : RaftMessageType()), &frames);
  }
  out.body = in_.OneIn(2) ? in_.Edited(frames.ToString()) : frames.ToString();
  return out;
}

}  // namespace mainstay::fuzzing
