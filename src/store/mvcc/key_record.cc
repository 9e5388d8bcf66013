#include "store/mvcc/key_record.h"

#include <algorithm>
#include <cstdlib>
#include <new>

#include "base/common/check.h"

namespace mainstay::mvcc {
namespace {

constexpr uint64_t kAddressMax = (uint64_t{1} << 56) - 1;

// Computes the skip link (VersionInfo::Jump) for a new version whose predecessor is `older`.
// REQUIRES: the number of versions older than the new one is a multiple of kJumpEvery.
VersionInfo::Jump JumpAfter(const VersionInfo* older) {
  while (older->steps_to_jump() != 0) {
    older = older->older();
  }
  const uint64_t depth = older->jump().depth + VersionInfo::kJumpEvery;
  while (older->jump().depth > (depth & (depth - 1))) {
    older = older->jump().to;
  }
  return {older, depth};
}

// Allocates the packed form of `v`. Only a key's newest version has a `key` and `older_bytes`, the
// logical size of all older versions.
KeyRecord* PackVersion(const KeyVersion& v,
                       const VersionInfo* older,
                       std::string_view key = {},
                       int64_t older_bytes = 0) {
  MS_CHECK_LE(v.address, kAddressMax);
  const uint64_t numbers[] = {v.sub, static_cast<uint64_t>(v.mod) - static_cast<uint64_t>(v.create),
                              static_cast<uint64_t>(v.version), static_cast<uint64_t>(v.lease)};
  const int steps = older != nullptr ? (older->steps_to_jump() + 1) % VersionInfo::kJumpEvery : 0;
  const bool jumps = older != nullptr && steps == 0;
  size_t tail_bytes = (older != nullptr ? sizeof(void*) + 1 : 0) +
                      (jumps ? sizeof(VersionInfo::Jump) : 0) + sizeof v.short_crc;
  for (const uint64_t number : numbers) {
    tail_bytes += VarintSize(number);
  }
  const size_t total_bytes = older_bytes > 0 ? sizeof older_bytes : 0;
  char* const memory =
      static_cast<char*>(std::malloc(sizeof(KeyRecord) + tail_bytes + key.size() + total_bytes));
  MS_CHECK(memory != nullptr);
  auto* const record = new (memory) KeyRecord;
  VersionInfo& packed = record->newest;
  packed.mod = v.mod;
  packed.address = v.address & kAddressMax;
  packed.tail_bytes = tail_bytes & 63;
  packed.tombstone = v.tombstone;
  packed.has_older = older != nullptr;
  packed.bytes = v.bytes;
  packed.key_bytes = static_cast<uint32_t>(key.size());
  char* to = memory + sizeof(KeyRecord);
  if (older != nullptr) {
    std::memcpy(to, &older, sizeof(void*));
    to += sizeof(void*);
    *to++ = static_cast<char>(steps);
  }
  if (jumps) {
    const VersionInfo::Jump jump = JumpAfter(older);
    std::memcpy(to, &jump, sizeof jump);
    to += sizeof jump;
  }
  std::memcpy(to, &v.short_crc, sizeof v.short_crc);
  to += sizeof v.short_crc;
  for (const uint64_t number : numbers) {
    to = PutVarint(to, number);
  }
  to = std::copy(key.begin(), key.end(), to);
  if (older_bytes > 0) {
    std::memcpy(to, &older_bytes, sizeof older_bytes);
  }
  return record;
}

}  // namespace

KeyVersion VersionInfo::Unpack() const {
  const char* at = numbers();
  const auto next = [&] {
    uint64_t number = 0;
    MS_CHECK(ConsumeVarint(&at, tail() + tail_bytes, &number));
    return number;
  };
  KeyVersion out{.mod = mod, .address = address, .bytes = bytes, .tombstone = tombstone};
  out.short_crc = short_crc();
  out.sub = static_cast<uint32_t>(next());
  out.create = static_cast<int64_t>(static_cast<uint64_t>(mod) - next());
  out.version = static_cast<int64_t>(next());
  out.lease = static_cast<int64_t>(next());
  return out;
}

const VersionInfo* KeyRecord::UpTo(Revision revision) const {
  const auto is_later = [&](const VersionInfo* v) {
    return v != nullptr &&
           (v->mod != revision.main ? v->mod > revision.main : v->revision() > revision);
  };
  const VersionInfo* v = &newest;
  while (is_later(v)) {
    const VersionInfo* const far = v->jump().to;
    v = is_later(far) ? far : v->older();
  }
  return v;
}

KeyRecord* KeyRecord::Make(std::string_view key,
                           const KeyVersion& newest,
                           const KeyRecord* before) {
  if (before == nullptr) {
    return PackVersion(newest, nullptr, key);
  }
  const KeyRecord* const older = PackVersion(before->newest.Unpack(), before->newest.older());
  return PackVersion(newest, &older->newest, key, before->usage().bytes());
}

KeyRecord* KeyRecord::MakeWithHistory(std::string_view key,
                                      size_t count,
                                      absl::FunctionRef<KeyVersion(size_t)> version) {
  const VersionInfo* older = nullptr;
  int64_t older_bytes = 0;
  for (size_t i = count; i-- > 1;) {
    older = &PackVersion(version(i), older)->newest;
    older_bytes += LogicalBytes(*older);
  }
  return PackVersion(version(0), older, key, older_bytes);
}

}  // namespace mainstay::mvcc
