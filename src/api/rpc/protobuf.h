// For services whose messages are small and rare: read and written by protobuf.
//
// Threads  The call's loop.
#pragma once

#include "google/protobuf/message.h"

#include "api/rpc/handler_util.h"
#include "base/common/buffer.h"
#include "base/wire/parse.h"
#include "proto/etcdserverpb/rpc.pb.h"

namespace mainstay::rpc {

// Parses a request that Call::Incoming() has made canonical. False if that ended the call.
template <class Request>
bool ParseRequest(const CallPtr& call, const Buffer& bytes, Request* request) {
  if (request->ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) {
    return true;
  }
  FinishMalformed(call);
  return false;
}

inline void ReplyWith(const CallPtr& call, const google::protobuf::Message& message) {
  call->Reply(BufferChain(wire::Serialize(message)));
}

inline void FillHeader(etcdserverpb::ResponseHeader* to, const Header& from) {
  to->set_cluster_id(from.cluster_id);
  to->set_member_id(from.member_id);
  to->set_revision(from.revision);
  to->set_raft_term(from.raft_term);
}

}  // namespace mainstay::rpc
