#include "member/transport/compression.h"

#include <algorithm>
#include <string>
#include <utility>

#include "base/compress/attached_frame.h"

namespace mainstay::transport {
namespace {

// The prefix for uncompressed bytes that begin with a zero byte. A compressed payload cannot begin
// like this, because a zstd frame begins with the byte 0x28.
constexpr std::string_view kEscape("\0\1", 2);

// A payload that shares its entry's memory keeps all of it alive, while a connection counts only
// the payload. A payload is therefore copied if its entry is more than this many times as large.
constexpr size_t kSharedRatioMax = 4;
static_assert(kSharedRatioMax <= kExpansionMax);

// Other messages, such as MsgReadIndex, use `entries` only for a short request context.
bool CarriesLogEntries(const raft::Message& message) {
  return !message.entries.empty() &&
         (message.type == raft::MessageType::kApp || message.type == raft::MessageType::kProp);
}

}  // namespace

Buffer PayloadOf(const Buffer& plain) {
  const std::string_view annex = plain.annex();
  if (annex.empty()) {
    return VerbatimPayloadOf(plain);
  }
  if (annex.size() * kSharedRatioMax >= plain.size()) {
    return plain.Within(annex);
  }
  // Pad the payload with more leading zeros if it would otherwise expand too much (invariant I2).
  const size_t size = std::max(annex.size(), (plain.size() + kExpansionMax - 1) / kExpansionMax);
  MutableBuffer payload(size);
  std::ranges::copy(annex, std::fill_n(payload.data(), size - annex.size(), '\0'));
  return std::move(payload).Finish(size);
}

Buffer VerbatimPayloadOf(const Buffer& plain) {
  return plain.view().starts_with('\0') ? Buffer::Copy(std::string(kEscape).append(plain.view()))
                                        : plain;
}

bool EntryCompressor::Changes(const raft::Message& message) {
  // An entry that begins with a zero byte needs kEscape, or it would look compressed.
  const auto changes = [](const raft::Entry& entry) {
    return !entry.data.annex().empty() || entry.data.view().starts_with('\0');
  };
  return CarriesLogEntries(message) && std::ranges::any_of(message.entries, changes);
}

raft::Message EntryCompressor::Compress(raft::Message message) {
  // The receiver closes the connection if a message expands to more than this. Entries beyond the
  // limit are therefore sent uncompressed.
  size_t bytes_left = kCompressedMessageBytesMax;
  for (raft::Entry& entry : message.entries) {
    const size_t size = entry.data.size();
    const bool fits = !entry.data.annex().empty() && size <= bytes_left;
    entry.data = fits ? PayloadOf(entry.data) : VerbatimPayloadOf(entry.data);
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
    std::string_view payload = entry.data.view();
    if (payload.starts_with(kEscape)) {
      entry.data = entry.data.Within(payload.substr(kEscape.size()));
    } else if (payload.starts_with('\0')) {
      const size_t bytes_max = std::min(bytes_left, kExpansionMax * payload.size());  // I2.
      payload.remove_prefix(std::min(payload.find_first_not_of('\0'), payload.size()));
      StatusOr<Buffer> plain = compress::DecompressAndAttach(decompressor_, payload, bytes_max);
      if (!plain.ok()) {
        return Annotate(absl::StatusCode::kDataLoss, plain.status(), "a compressed payload ");
      }
      entry.data = *std::move(plain);
      bytes_left -= entry.data.size();
    }
  }
  return absl::OkStatus();
}

}  // namespace mainstay::transport
