// The entry stream is the snapshot format that Mainstay members send to each other. Unlike a bbolt
// database, it can be imported while it is still arriving.
//
// The stream is a sequence of entries. Each has a 32-bit little-endian key length and value length,
// followed by the key and the value. An entry with an empty key starts a bucket, and its value is
// the bucket's name. An entry with an empty key and value ends the stream, and is followed by a
// CRC-32C.
//
// Invariants  A writer that only measures computes the same size as a writer that produces output.
//             The reader treats its input as untrusted, and requires buckets and keys to be in
//             strictly ascending order.
// Threads     The writer and the reader are not thread-safe.
// Errors      Malformed input gives DataLoss. A reader must not be used after an error.
// Limits      The reader buffers the latest chunk and at most one incomplete entry.
// Sources     docs/internals/peer-protocol.md.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <utility>

#include "base/common/status.h"

namespace mainstay::snapshot {

// Encodes a snapshot as an entry stream, the format that Mainstay members send to each other (see
// the top of this file). The methods are the same as BoltWriter's, so that export.cc can use either
// class.
class EntryStreamWriter {
 public:
  // Creates a writer that appends to `*out`. The caller may remove data from `*out` between calls.
  explicit EntryStreamWriter(std::string* out) : out_(out) {}
  // Creates a writer for a dry run. It produces no output, and only computes the stream's size.
  EntryStreamWriter() = default;

  void BeginBucket(std::string_view name) { Add({}, name); }
  void Add(std::string_view key, std::string_view value);
  void AddSizeOnly(std::string_view key, size_t value_bytes);
  void EndBucket() {}
  // Writes the end marker and the checksum, and returns the size of the whole stream in bytes.
  uint64_t Finish();

 private:
  std::string* const out_ = nullptr;
  uint64_t bytes_ = 0;
  uint32_t crc_ = 0;
};

// Decodes a snapshot that arrives in chunks from another member, and calls a visitor for each
// entry. The top of this file describes the format.
class EntryStreamReader {
 public:
  using Visitor =
      std::function<Status(std::string_view bucket, std::string_view key, std::string_view value)>;
  // Creates a reader that calls `visit` for each entry. An entry whose key and value together
  // exceed `pair_bytes_max` is rejected as soon as its lengths have been read.
  EntryStreamReader(Visitor visit, uint64_t pair_bytes_max)
      : visit_(std::move(visit)), pair_bytes_max_(pair_bytes_max) {}

  // Consumes the next chunk of the stream, and calls the visitor for each complete entry. Chunks
  // may be split at any byte. The checksum comes last, so the entries cannot be trusted until
  // Finish() returns OK.
  Status Feed(std::string_view bytes);
  // Returns OK if the stream is complete and its checksum matches.
  Status Finish() const;

 private:
  Status Take(std::string_view key, std::string_view value);

  const Visitor visit_;
  const uint64_t pair_bytes_max_;
  std::string unread_;
  std::string bucket_, last_key_;
  uint32_t crc_ = 0;
  bool ended_ = false;  // True after the end marker. Only the checksum may follow.
};

}  // namespace mainstay::snapshot
