#include "member/transport/compression.h"

#include <algorithm>
#include <string>
#include <utility>

namespace mainstay::transport {
namespace {

// The prefix for uncompressed bytes that begin with a zero byte. A compressed payload cannot begin
// like this, because a zstd frame begins with the byte 0x28.
constexpr std::string_view kEscape("\0\1", 2);

// The limits on remembered payloads. They are needed only until all followers have been served. A
// follower that is later than this merely costs a second compression. Both numbers are round.
// Higher ones would keep more entries in memory after Raft has released them.
constexpr size_t kRecentEntriesMax = 128;
constexpr auto kRecentAgeMax = std::chrono::milliseconds(100);

// Other messages, such as MsgReadIndex, use `entries` only for a short request context.
bool CarriesLogEntries(const raft::Message& message) {
  return !message.entries.empty() &&
         (message.type == raft::MessageType::kApp || message.type == raft::MessageType::kProp);
}

Status BadPayload(const Status& cause) {
  return Annotate(absl::StatusCode::kDataLoss, cause, "a compressed payload ");
}

}  // namespace

Buffer PayloadCodec::Compress(const Buffer& plain) {
  std::string payload(1, '\0');
  // The backoff skips attempts after inputs that did not compress, so that encrypted or already
  // compressed values waste little processor time.
  if (!backoff_.ShouldTry() || !backoff_.Record(compressor_.Compress(plain.view(), payload))) {
    return Verbatim(plain);
  }
  // Pad the payload with more leading zeros if it would otherwise expand too much (invariant I2).
  const size_t bytes_min = (plain.size() + kExpansionMax - 1) / kExpansionMax;
  payload.insert(0, bytes_min - std::min(bytes_min, payload.size()), '\0');
  return Buffer::Copy(payload);
}

Buffer PayloadCodec::Verbatim(const Buffer& plain) {
  return plain.view().starts_with('\0') ? Buffer::Copy(std::string(kEscape).append(plain.view()))
                                        : plain;
}

bool PayloadCodec::IsCompressed(std::string_view payload) {
  return payload.starts_with('\0') && !payload.starts_with(kEscape);
}

StatusOr<Buffer> PayloadCodec::Decode(const Buffer& payload, size_t plain_bytes_max) {
  std::string_view bytes = payload.view();
  if (!IsCompressed(bytes)) {
    return bytes.starts_with(kEscape) ? payload.Within(bytes.substr(kEscape.size())) : payload;
  }
  bytes.remove_prefix(std::min(bytes.find_first_not_of('\0'), bytes.size()));
  // The size is the peer's claim, so check it before memory is allocated for it (I2).
  const StatusOr<size_t> size =
      compress::PlainBytes(bytes, std::min(plain_bytes_max, kExpansionMax * payload.size()));
  if (!size.ok()) {
    return BadPayload(size.status());
  }
  MutableBuffer plain(*size);
  if (const Status status = decompressor_.DecompressInto(bytes, {plain.data(), *size});
      !status.ok()) {
    return BadPayload(status);
  }
  return std::move(plain).Finish(*size);
}

bool EntryCompressor::Changes(const raft::Message& message) {
  // A small entry that begins with a zero byte needs kEscape, or it would look compressed.
  const auto changes = [](const raft::Entry& entry) {
    return entry.data.size() >= kCompressedEntryBytesMin || entry.data.view().starts_with('\0');
  };
  return CarriesLogEntries(message) && std::ranges::any_of(message.entries, changes);
}

raft::Message EntryCompressor::Compress(raft::Message message) {
  // The receiver closes the connection if a message expands to more than this. Entries beyond the
  // limit are therefore sent uncompressed.
  size_t bytes_left = kCompressedMessageBytesMax;
  for (raft::Entry& entry : message.entries) {
    const size_t size = entry.data.size();
    const bool fits = size >= kCompressedEntryBytesMin && size <= bytes_left;
    entry.data = fits ? PayloadOf(entry.data) : PayloadCodec::Verbatim(entry.data);
    bytes_left -= fits ? size : 0;
  }
  return message;
}

Status EntryCompressor::Decompress(raft::Message& message) {
  if (!CarriesLogEntries(message)) {
    return absl::OkStatus();
  }
  size_t bytes_left = kCompressedMessageBytesMax;
  for (raft::Entry& entry : message.entries) {
    MS_ASSIGN_OR_RETURN(Buffer plain, codec_.Decode(entry.data, bytes_left));
    if (PayloadCodec::IsCompressed(entry.data.view())) {
      bytes_left -= plain.size();
      if (message.type == raft::MessageType::kProp && entry.data.size() < plain.size()) {
        // The leader is about to replicate this entry, and can reuse the follower's work. The copy
        // lets the rest of the message be freed. A payload that is no smaller than the entry is not
        // worth passing on.
        Remember(plain, Buffer::Copy(entry.data.view()));
      }
    }
    entry.data = std::move(plain);
  }
  return absl::OkStatus();
}

Buffer EntryCompressor::PayloadOf(const Buffer& plain) {
  const auto known = std::find_if(recent_.rbegin(), recent_.rend(), [&](const Recent& recent) {
    return recent.plain.data() == plain.data() && recent.plain.size() == plain.size();
  });
  if (known != recent_.rend()) {
    return known->payload;
  }
  // This is a token bucket. It keeps compression from delaying the heartbeats on this event loop. A
  // remembered payload costs no time, so it is looked up first.
  const auto cost = [](size_t bytes) { return static_cast<int64_t>(bytes) * kTimePerByte; };
  const MonoTime now = clock_.Now();
  const MonoTime paid_at = std::max(paid_at_, now) + cost(plain.size());
  if (paid_at > now + cost(kCompressedMessageBytesMax)) {
    return PayloadCodec::Verbatim(plain);
  }
  paid_at_ = paid_at;
  Buffer payload = codec_.Compress(plain);
  Remember(plain, payload);
  return payload;
}

void EntryCompressor::Remember(const Buffer& plain, Buffer payload) {
  recent_.push_back({plain, std::move(payload), clock_.Now()});
  recent_bytes_ += plain.size();
  Evict();
}

void EntryCompressor::Evict() {
  const MonoTime expired = clock_.Now() - kRecentAgeMax;
  // The byte limit is that of one message, so that all entries of an append can be reused for the
  // next follower, while a few large entries cannot hold much memory.
  while (!recent_.empty() &&
         (recent_.size() > kRecentEntriesMax || recent_bytes_ > kCompressedMessageBytesMax ||
          recent_.front().added < expired)) {
    recent_bytes_ -= recent_.front().plain.size();
    recent_.pop_front();
  }
}

}  // namespace mainstay::transport
