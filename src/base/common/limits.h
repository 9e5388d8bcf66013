// Fixed limits that cannot be changed with a flag.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>

namespace mainstay {

// Maximum number of proposals that may wait for the Raft thread. Further proposals fail with
// kTooManyRequests.
inline constexpr size_t kProposalsPendingMax = 65536;
// Maximum number of Raft entries that may be committed but not yet applied. Beyond this, new
// writes wait. etcd has the same limit, but refuses the writes.
inline constexpr uint64_t kApplyLagMax = 5000;
// Maximum number of linearizable reads that may wait for a read index. Further reads fail with
// kTooManyRequests.
inline constexpr size_t kReadsPendingMax = 262144;
// Maximum time that a membership change may wait to be proposed and committed. etcd has no such
// limit.
inline constexpr std::chrono::nanoseconds kMemberChangeTimeMax = std::chrono::minutes(1);
// The gRPC server accepts messages of up to --max-request-bytes plus this many bytes, as etcd does.
inline constexpr size_t kGrpcOverheadBytes = 512 << 10;
// When an outgoing message is encoded, a payload of at least this size is not copied into the
// message. The message holds a reference to the payload's Buffer instead.
inline constexpr size_t kReferenceBytesMin = 4096;

}  // namespace mainstay
