// Reads what another Mainstay member has added to a Raft message (proto/mainstay/peer.proto).
#pragma once

#include <algorithm>

#include "base/wire/parse.h"
#include "proto/mainstay/peer.pb.h"
#include "raft/types.h"

namespace mainstay::member {

// Returns the extension of `message`. The result is empty if the message has none, as from etcd, or
// if the extension is malformed or has a number that is out of range.
inline MessageExtension ExtensionOf(const raft::Message& message) {
  MessageExtension out;
  if (!message.extension.empty() &&
      (!wire::Parse(message.extension.view(), &out) ||
       std::max({out.sequence(), out.settled_below(), out.leader_commit(), out.sender_term()}) >=
           raft::kPeerCounterMax)) {
    out.Clear();
  }
  return out;
}

}  // namespace mainstay::member
