// Encodes and decodes the Raft types in the protobuf wire format of etcd's raftpb. The code is
// written by hand to avoid copies: decoding never copies an entry's payload, and encoding copies it
// at most once.
//
// Encoding follows etcd 3.7. Fields are written in field number order. Zero scalars are omitted,
// except in HardState and for the type and node_id of a configuration change. etcd also writes a
// few other zeros, such as a heartbeat's commit index, which decode to the same values. Nested
// messages are written even if they are empty. Decoding accepts what Go's protobuf library accepts,
// apart from what etcd never sends: it rejects unknown enum values and joint configurations, and
// skips Message.vote and Message.responses.
//
// Threads     The functions keep no state, and any thread may call them.
// Ownership   Decoded Buffers are slices of the input Buffer and keep it alive.
// Errors      Malformed input yields DataLoss. No input can crash the process.
// Limits      kDecodedEntriesMax and kDecodedMembersMax limit repeated fields. The caller must
//             limit the size of the input.
#pragma once

#include <string>

#include "base/common/buffer.h"
#include "base/common/status.h"
#include "raft/types.h"

namespace mainstay::raft {

// The maximum number of log entries, and of member IDs, that a decoded list may hold. These limits
// bound memory use, because two bytes of input can decode to a much larger struct. Both are round
// numbers, chosen to be above what a real message or cluster has.
inline constexpr size_t kDecodedEntriesMax = 1 << 20;
inline constexpr size_t kDecodedMembersMax = 1024;

// Returns the exact size of the encoded entry.
size_t EntrySize(const Entry& entry);
// Writes the encoded entry to the buffer `to`, which must have space for EntrySize(entry) bytes.
// Returns a pointer past the written bytes.
char* PutEntry(char* to, const Entry& entry);

// Each Append function appends the encoding of its second argument to `*to`.
void AppendEntry(std::string* to, const Entry& entry);
void AppendHardState(std::string* to, const HardState& state);
void AppendConfState(std::string* to, const ConfState& state);
void AppendConfChange(std::string* to, const ConfChange& change);
void AppendSnapshotMeta(std::string* to, const SnapshotMeta& meta);
void AppendSnapshot(std::string* to, const Snapshot& snapshot);
void AppendMessage(std::string* to, const Message& message);

// Each Encode function returns the encoding of its argument in a new Buffer.
Buffer EncodeEntry(const Entry& entry);
Buffer EncodeConfChange(const ConfChange& change);

// Returns the same bytes as AppendMessage(), as a chain of buffers. Entry payloads and snapshot
// data of at least kReferenceBytesMin are referenced instead of copied.
BufferChain EncodeMessage(const Message& message);

// Each Decode function parses one message, and returns DataLoss if the bytes are malformed.
StatusOr<Entry> DecodeEntry(const Buffer& bytes);
StatusOr<HardState> DecodeHardState(std::string_view bytes);
StatusOr<ConfState> DecodeConfState(std::string_view bytes);
StatusOr<ConfChange> DecodeConfChange(const Buffer& bytes);
StatusOr<SnapshotMeta> DecodeSnapshotMeta(std::string_view bytes);
StatusOr<Snapshot> DecodeSnapshot(const Buffer& bytes);
StatusOr<Message> DecodeMessage(const Buffer& bytes);

// Decodes the configuration change in an entry. Returns DataLoss for a ConfChangeV2.
// REQUIRES: entry.is_conf_change().
StatusOr<ConfChange> DecodeChangeOf(const Entry& entry);

}  // namespace mainstay::raft
