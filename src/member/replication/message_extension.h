// Reads what another Mainstay member has added to a Raft message (proto/mainstay/peer.proto).
#pragma once

#include <algorithm>

#include "base/wire/parse.h"
#include "proto/mainstay/peer.pb.h"
#include "raft/types.h"

namespace mainstay::member {

// Returns the extension of `message`. The result is empty if the message has none, as from etcd, or
// if the extension is malformed or has a number that is out of range. The limit keeps a faulty peer
// from overflowing a counter. For example, the leader adds 1 to a stamp's sequence number.
//
// An empty extension claims nothing, so it is always safe. A proposal that loses its stamp in this
// way still has a term, by which the leader sees that the stamp is missing. It drops the proposal,
// which could otherwise be applied twice (see StampReceiver).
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
