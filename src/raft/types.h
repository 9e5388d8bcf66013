// The data types of the Raft core: log entries, hard state, configurations and messages. They have
// the same fields and enum values as etcd's raftpb, so that a peer can be an etcd member. They are
// plain structs, and codec.h converts them to and from the protobuf wire format.
//
// Ownership   Entry payloads are reference-counted Buffers, which the Raft log, the WAL writer, the
//             transport and the applier share.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/buffer.h"
#include "base/common/types.h"

namespace mainstay::raft {

inline constexpr MemberId kNoMember{0};
// Upper bound on terms and indexes in peer messages. No real cluster reaches it, and it is far
// enough below 2^64 that later increments cannot overflow.
inline constexpr uint64_t kPeerCounterMax = 1'000'000'000'000'000'000;

// Identifies a log entry. Two entries with the same index and term are identical, by the Log
// Matching property (Raft paper 5.3).
struct EntryId {
  Term term{};
  Index index{};
  friend constexpr bool operator==(const EntryId&, const EntryId&) = default;
};

// etcd never writes a kConfChangeV2, which is for joint consensus. Mainstay rejects one.
enum class EntryType : uint8_t { kNormal = 0, kConfChange = 1, kConfChangeV2 = 2 };

struct Entry {
  Term term{};
  Index index{};
  EntryType type = EntryType::kNormal;
  Buffer data{};
  EntryId id() const { return {term, index}; }
  bool is_conf_change() const { return type != EntryType::kNormal; }
  // Returns the number of bytes that this entry counts toward memory limits: its payload size plus
  // a fixed overhead.
  size_t cost_bytes() const { return data.size() + kOverheadBytes; }
  friend bool operator==(const Entry&, const Entry&) = default;
  // A rough allowance for the term, the index and the type. Without it, any number of empty entries
  // would fit in a limit.
  static constexpr size_t kOverheadBytes = 24;
};

// The state that a member stores in its WAL. The term and the vote must be durable before the
// member sends a vote or an acknowledgment that depends on them.
struct HardState {
  Term term{};
  MemberId vote{};
  Index commit{};
  friend bool operator==(const HardState&, const HardState&) = default;
};

// The random ID of a data directory. It is 0 for a member that runs etcd.
using DirectoryId = uint64_t;

// A member's place is its right to count toward a majority. Place records which data directory
// holds that right. places.cc explains the protocol.
struct Place {
  DirectoryId directory = 0;
  // True between the two entries that move the place to `directory`. The former directory no longer
  // counts, and `directory` does not count yet. So the two never count at once, even while the
  // members have applied different entries.
  bool reserved = false;
  friend bool operator==(const Place&, const Place&) = default;
};

// All recorded places. One log entry replaces them together.
struct Places {
  std::map<MemberId, Place> members{};
  friend bool operator==(const Places&, const Places&) = default;
};

// A data directory's standing is what it knows about its own place. It reports that in its
// messages.
enum class Standing : uint8_t {
  kUnrecorded = 0,  // It knows neither that it holds the place, nor that it has lost data.
  kRecovering = 1,  // It has lost data or its place.
  kPlaced = 2,      // It has applied the entry that gives it the place.
};

// The data directory from which a message comes.
struct Directory {
  DirectoryId id = 0;
  Standing standing = Standing::kUnrecorded;
  // With kPlaced, the log index of the sender's configuration. The receiver compares it with the
  // index of its own configuration, to find out which of the two is newer. A former holder could
  // otherwise count with a kPlaced from before it lost the place.
  Index as_of{};
  friend bool operator==(const Directory&, const Directory&) = default;
};

// The cluster configuration. Each list is sorted by ID.
struct ConfState {
  std::vector<MemberId> voters{};
  std::vector<MemberId> learners{};
  // raftpb has no such field, so codec.h encodes it only in a kSnap message, in a field that etcd
  // skips.
  Places places{};
  friend bool operator==(const ConfState&, const ConfState&) = default;
};

// The last entry that a snapshot includes, and the configuration at that entry.
struct SnapshotMeta {
  ConfState conf_state{};
  Index index{};
  Term term{};
  EntryId id() const { return {term, index}; }
  friend bool operator==(const SnapshotMeta&, const SnapshotMeta&) = default;
};

struct Snapshot {
  SnapshotMeta meta{};
  Buffer data{};
  friend bool operator==(const Snapshot&, const Snapshot&) = default;
};

enum class ConfChangeType : uint8_t {
  kAddNode = 0,
  kRemoveNode = 1,
  kUpdateNode = 2,
  kAddLearnerNode = 3
};

// A membership change that affects one member. etcd proposes its changes in this form.
struct ConfChange {
  uint64_t id = 0;
  ConfChangeType type = ConfChangeType::kAddNode;
  MemberId node_id{};
  Buffer context{};
  friend bool operator==(const ConfChange&, const ConfChange&) = default;
};

// The message types, with the same values as etcd's raftpb.MessageType. etcd uses kHup, kBeat,
// kUnreachable, kSnapStatus and kCheckQuorum only for events within one member. Core does not use
// these five types, and ignores such a message if it arrives.
enum class MessageType : uint8_t {
  kHup = 0,
  kBeat = 1,
  kProp = 2,
  kApp = 3,
  kAppResp = 4,
  kVote = 5,
  kVoteResp = 6,
  kSnap = 7,
  kHeartbeat = 8,
  kHeartbeatResp = 9,
  kUnreachable = 10,
  kSnapStatus = 11,
  kCheckQuorum = 12,
  kTransferLeader = 13,
  kTimeoutNow = 14,
  kReadIndex = 15,
  kReadIndexResp = 16,
  kPreVote = 17,
  kPreVoteResp = 18,
  kForgetLeader = 23,
};

// A message between two members. The meaning of the fields depends on the type:
//
// - kApp (AppendEntries): `index` and `log_term` identify the entry before `entries`. `commit` is
//   the leader's commit index.
// - kAppResp: `index` is the follower's last entry that matches the leader's log. If `reject` is
//   set, `index` instead repeats the `index` of the rejected kApp. `reject_hint` and `log_term`
//   then identify the follower's last entry that may match.
// - kVote and kPreVote: `index` and `log_term` identify the candidate's last entry.
// - kHeartbeat: `commit` is a commit index, and `context` is echoed in kHeartbeatResp.
// - kSnap: `snapshot` is set.
// - kProp: `entries` holds the proposals, without terms and indexes.
// - kReadIndex: entries[0].data is the sender's request ID, which kReadIndexResp echoes.
struct Message {
  MessageType type = MessageType::kHup;
  MemberId to{};
  MemberId from{};
  Term term{};
  Term log_term{};
  Index index{};
  std::vector<Entry> entries{};
  Index commit{};
  std::optional<Snapshot> snapshot{};
  bool reject = false;
  Index reject_hint{};
  Buffer context{};
  // The sender's directory. A kApp may lose it, because etcd's msgappv2 stream has no room for it.
  Directory directory{};
  // The ID of the receiver's directory as the sender knows it, or 0:
  // - In a heartbeat, the directory whose acknowledgments the leader has used to compute `commit`.
  //   Another directory may hold other entries up to that index, and must not apply them.
  // - In a vote response, the directory that has asked for the vote. Another directory may lack
  //   entries of the log that the voter has judged, and must not count the vote.
  // - In a vote request, the directory that holds the receiver's place. A displaced directory can
  //   learn of its loss that way.
  DirectoryId to_directory = 0;
  // In a kProp, the lowest applied index at which a proposer found its configuration change safe,
  // or 0. The leader drops the change if the configuration may have changed since, because two
  // changes that are safe alone can lose the quorum together.
  Index checked_at{};
  // What the member around Core adds for other Mainstay members, as a mainstay.MessageExtension.
  // etcd skips it. A kApp loses it if it continues its predecessor on a msgappv2 stream.
  Buffer extension{};
  // Only an envelope (member/transport/envelope.h) has these fields.
  uint8_t channel = 0;
  Buffer payload{};
  friend bool operator==(const Message&, const Message&) = default;
};

// The value of Message::context that marks a vote request as part of a leadership transfer. A
// member normally ignores vote requests while it has a live leader, but not a request with this
// mark (Raft thesis 4.2.3).
inline constexpr std::string_view kCampaignTransfer = "CampaignTransfer";

enum class Role : uint8_t { kFollower, kPreCandidate, kCandidate, kLeader };

// Returns the name of a role for logs and metrics, such as "follower".
std::string_view RoleName(Role role);
// Returns etcd's name of a message type without the prefix "Msg", such as "App".
std::string_view MessageTypeName(MessageType type);

}  // namespace mainstay::raft
