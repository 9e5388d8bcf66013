// What a client asks to be written: its own request bytes, who it is, and where the answer goes.
#pragma once

#include <cstdint>
#include <string>

#include "base/common/buffer.h"
#include "member/request/request_kinds.h"
#include "member/request/responder.h"

namespace mainstay::server {

// Who asks. Travels in the entry: apply checks it again.
struct RequestInfo {
  std::string username;  // empty = anonymous
  uint64_t auth_revision = 0;
  std::string client_address;  // "ip:port", for audit
};

struct Proposal {
  RequestKind kind = RequestKind::kPut;
  // The request message, validated and in canonical form (base/wire/schema.h). The proposer gives a
  // LeaseGrant with ID 0 its id and changes nothing else.
  Buffer request;
  RequestInfo info = {};
  Responder responder = {};
};

}  // namespace mainstay::server
