#include "store/mvcc/entries.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "absl/container/fixed_array.h"

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/crc32c.h"

namespace mainstay::mvcc {

namespace {

void AppendRevisionKey(std::string* out, Revision revision, bool tombstone) {
  AppendBE64(out, static_cast<uint64_t>(revision.main));
  out->push_back('_');
  AppendBE64(out, static_cast<uint64_t>(revision.sub));
  if (tombstone) {
    out->push_back('t');
  }
}

// Decodes the value of the backend entry for a put or delete into `*out`. Returns false if the
// value is malformed. The caller must set out->version.mod first, because create_revision is stored
// as a difference from mod_revision.
bool DecodeRevisionValue(std::string_view value, RevisionEntry* out) {
  const std::string_view common = CommonPartOfRevisionEntry(value);
  if (common.size() < 5) {
    return false;
  }
  const char* key = common.data() + 4;
  const char* at = common.data() + common.size();
  uint64_t bytes = 0;
  if (!ConsumeVarint(&key, at, &bytes) || bytes > UINT32_MAX) {
    return false;
  }
  out->user_key = {key, at};
  out->record_crc = LoadBE32(value.data());
  uint64_t numbers[4];
  for (uint64_t& number : numbers) {
    if (!ConsumeVarint(&at, &value.back(), &number)) {
      return false;
    }
  }
  KeyVersion& v = out->version;
  v.bytes = static_cast<uint32_t>(bytes);
  v.short_crc = static_cast<uint16_t>(out->record_crc);
  v.address = numbers[0];
  v.create = static_cast<int64_t>(static_cast<uint64_t>(v.mod) - numbers[1]);
  v.version = static_cast<int64_t>(numbers[2]);
  v.lease = static_cast<int64_t>(numbers[3]);
  return at == &value.back();
}

}  // namespace

std::string RevisionKey(Revision revision, bool tombstone) {
  std::string out;
  out.reserve(18);
  AppendRevisionKey(&out, revision, tombstone);
  return out;
}

std::string RevisionEntryKey(Revision revision, bool tombstone) {
  std::string out;
  out.reserve(19);
  out.push_back('r');
  AppendRevisionKey(&out, revision, tombstone);
  return out;
}

std::string RevisionEntryLowerBound(int64_t main) {
  std::string out = "r";
  AppendBE64(&out, static_cast<uint64_t>(main));
  return out;
}

std::optional<RevisionEntryId> ParseRevisionEntryKey(std::string_view entry_key) {
  const bool tombstone = entry_key.size() == 19;
  if ((entry_key.size() != 18 && !tombstone) || entry_key[0] != 'r' || entry_key[9] != '_' ||
      (tombstone && entry_key[18] != 't')) {
    return std::nullopt;
  }
  RevisionEntryId out;
  out.revision.main = static_cast<int64_t>(LoadBE64(entry_key.data() + 1));
  out.revision.sub = static_cast<int64_t>(LoadBE64(entry_key.data() + 10));
  out.tombstone = tombstone;
  return out;
}

std::string_view CommonPartOfRevisionEntry(std::string_view value) {
  const size_t own = value.empty() ? 0 : 1 + size_t{static_cast<uint8_t>(value.back())};
  return value.substr(0, own <= value.size() ? value.size() - own : 0);
}

StatusOr<RevisionEntry> DecodeRevisionEntry(std::string_view entry_key, std::string_view value) {
  if (const std::optional<RevisionEntryId> id = ParseRevisionEntryKey(entry_key)) {
    RevisionEntry out{{},
                      {.mod = id->revision.main,
                       .sub = static_cast<uint32_t>(id->revision.sub),
                       .tombstone = id->tombstone}};
    if (DecodeRevisionValue(value, &out)) {
      return out;
    }
  }
  return DataLoss("store: a revision entry is malformed");
}

std::optional<backend::RecordRef> RecordOfRevisionEntry(std::string_view value) {
  RevisionEntry entry;
  if (!DecodeRevisionValue(value, &entry)) {
    return std::nullopt;
  }
  return backend::RecordRef{entry.version.address, entry.version.bytes, entry.record_crc,
                            UINT32_MAX};
}

bool RevisionEntryDescribes(std::string_view entry_key,
                            std::string_view value,
                            std::string_view record) {
  const StatusOr<RevisionEntry> entry = DecodeRevisionEntry(entry_key, value);
  Record fields;
  if (!entry.ok() || !DecodeRecord(record, &fields) || fields.key != entry->user_key) {
    return false;
  }
  const KeyVersion& v = entry->version;
  // A tombstone holds only its key, and the placeholder of --bump-revision holds nothing.
  if (v.tombstone || record.empty()) {
    return fields.mod_revision == 0;
  }
  return std::tuple(fields.mod_revision, fields.create_revision, fields.version,
                    fields.lease.value()) == std::tuple(v.mod, v.create, v.version, v.lease);
}

uint32_t AddRecord(backend::WriteBatch& batch,
                   std::string_view user_key,
                   const KeyVersion& version,
                   Buffer record) {
  MS_CHECK_EQ(record.size(), size_t{version.bytes});
  const uint32_t crc = Crc32c(record.view());
  absl::FixedArray<char> value(user_key.size() + 6 * kVarintMax);
  StoreBE32(value.data(), crc);
  char* const own =
      std::copy(user_key.begin(), user_key.end(), PutVarint(value.data() + 4, version.bytes));
  char* end = own;
  for (const uint64_t number :
       {version.address, static_cast<uint64_t>(version.mod) - static_cast<uint64_t>(version.create),
        static_cast<uint64_t>(version.version), static_cast<uint64_t>(version.lease)}) {
    end = PutVarint(end, number);
  }
  *end = static_cast<char>(end - own);
  batch.Put(RevisionEntryKey(version.revision(), version.tombstone), {value.data(), end + 1});
  batch.AddRecord({version.address, crc, std::move(record)});
  return crc;
}

void AddRecord(backend::WriteBatch& batch,
               uint64_t* address,
               Revision revision,
               bool tombstone,
               const Record& fields,
               std::string_view record) {
  const KeyVersion version{.mod = revision.main,
                           .create = fields.create_revision,
                           .version = fields.version,
                           .lease = fields.lease.value(),
                           .address = *address,
                           .sub = static_cast<uint32_t>(revision.sub),
                           .bytes = static_cast<uint32_t>(record.size()),
                           .tombstone = tombstone};
  AddRecord(batch, fields.key, version, Buffer::Copy(record));
  *address = version.ref().end();
}

std::string RemovalEntryKey(uint64_t number) {
  std::string out(kRemovalEntries);
  AppendBE64(&out, number);
  return out;
}

void AppendRemoval(std::string* entry, const Removal& removal) {
  AppendVarint(entry, static_cast<uint64_t>(removal.newest.main));
  AppendVarint(entry, static_cast<uint64_t>(removal.newest.sub));
  AppendVarint(entry, removal.user_key.size());
  entry->append(removal.user_key);
}

std::optional<Removal> ConsumeRemoval(std::string_view* entry) {
  const char* at = entry->data();
  const char* const end = at + entry->size();
  uint64_t main = 0, sub = 0, length = 0;
  if (!ConsumeVarint(&at, end, &main) || !ConsumeVarint(&at, end, &sub) ||
      !ConsumeVarint(&at, end, &length) || length > static_cast<size_t>(end - at)) {
    return std::nullopt;
  }
  *entry = {at + length, end};
  return Removal{{at, length}, {static_cast<int64_t>(main), static_cast<int64_t>(sub)}};
}

}  // namespace mainstay::mvcc
