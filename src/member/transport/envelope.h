// An envelope is a message between the Routers (router.h) of two Mainstay members. It has the form
// of a Raft message, so that it shares the queues and the framing of those:
//
// - `type` is kEnvelopeType.
// - `from` and `to` are the ends of one hop, and `channel` is the Channel of that hop.
// - `extension` is a mainstay.EnvelopeHeader, which says what `payload` holds.
#pragma once

#include "member/transport/peers.h"
#include "raft/types.h"

namespace mainstay::transport {

// Raft never sends a message of this type to another member, so no Raft message can be mistaken for
// an envelope.
inline constexpr raft::MessageType kEnvelopeType = raft::MessageType::kBeat;

inline bool IsEnvelope(const raft::Message& message) {
  return message.type == kEnvelopeType;
}
// Returns the channel with the given number. The number may come from a peer, so an unknown one
// counts as Channel::kPosts. It then cannot make a broken stream look as if it worked.
inline Channel ChannelOf(uint64_t number) {
  return number < static_cast<uint64_t>(Channel::kPosts) ? static_cast<Channel>(number)
                                                         : Channel::kPosts;
}
inline Channel ChannelOf(const raft::Message& envelope) {
  return ChannelOf(envelope.channel);
}

}  // namespace mainstay::transport
