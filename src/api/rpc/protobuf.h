// Helpers for handlers that use the generated protobuf classes. The frequent KV and Lease responses
// use the faster encoders in encode.h instead.
//
// Threads     All functions run on the call's event loop.
#pragma once

#include "google/protobuf/message.h"

#include "api/rpc/handler_util.h"
#include "base/common/buffer.h"
#include "base/wire/parse.h"
#include "proto/etcdserverpb/rpc.pb.h"

namespace mainstay::rpc {

// Parses a request that Call::Incoming() has validated. On failure, ends the call and returns
// false.
template <class Request>
bool ParseRequest(const CallPtr& call, const Buffer& bytes, Request* request) {
  if (request->ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) {
    return true;
  }
  FinishMalformed(call);
  return false;
}

// Sends `message` as the response of a unary call, and ends the call with status OK.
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
