// Helpers for handlers that use the generated protobuf classes. The frequent KV and Lease responses
// use the faster encoders in api/etcd/encode.h instead.
//
// Threads     All functions run on the call's event loop.
#pragma once

#include "google/protobuf/message.h"

#include "api/rpc/handler_util.h"
#include "base/common/buffer.h"
#include "base/wire/parse.h"
#include "proto/etcdserverpb/rpc.pb.h"

namespace mainstay::api {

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

// Copies `from` into the generated class `to`.
inline void FillHeader(etcdserverpb::ResponseHeader* to, const ResponseHeader& from) {
  char bytes[kHeaderFieldBytesMax];
  const char* const fields = bytes + kHeaderPrefixBytes;
  MS_CHECK(to->ParseFromArray(fields, static_cast<int>(PutHeaderField(bytes, from) - fields)));
}

}  // namespace mainstay::api
