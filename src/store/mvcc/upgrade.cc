#include "store/mvcc/upgrade.h"

#include <string>

#include "base/common/coding.h"
#include "base/common/crc32c.h"
#include "base/common/log.h"
#include "store/mvcc/entries.h"
#include "store/mvcc/store.h"

namespace mainstay::mvcc {
namespace {

// Holds the key of the next revision row to rewrite, while the upgrade is under way.
constexpr std::string_view kUpgradeRow = "u";
constexpr size_t kUpgradeBatchBytes = 1 << 20;
constexpr uint64_t kUpgradeReportRecords = 200'000;

std::string OldRecordKey(std::string_view user_key, Revision revision) {
  std::string out = "k";
  for (const char c : user_key) {
    out.push_back(c);
    if (c == '\0') {
      out.push_back('\xFF');
    }
  }
  out.append("\0\1", 2);
  AppendBE64(&out, ~static_cast<uint64_t>(revision.main));
  AppendBE64(&out, ~static_cast<uint64_t>(revision.sub));
  return out;
}

// An old revision row holds the checksum, the length and the key.
Status MoveRecord(const backend::Backend& backend,
                  const backend::Iterator& entry,
                  uint64_t* address,
                  backend::WriteBatch& batch) {
  const std::optional<RevisionEntryId> id = ParseRevisionEntryKey(entry.key());
  const std::string_view value = entry.value();
  const char* const end = value.data() + value.size();
  const char* key = value.size() > 4 ? value.data() + 4 : end;
  if (uint64_t length = 0; !id || !ConsumeVarint(&key, end, &length)) {
    return DataLoss("store: a revision row does not decode");
  }
  const std::string old_key = OldRecordKey({key, end}, id->revision);
  std::string record;
  MS_ASSIGN_OR_RETURN(const bool found, backend.Get(nullptr, old_key, &record));
  Record fields;
  if (!found || Crc32c(record) != LoadBE32(value.data()) || !DecodeRecord(record, &fields)) {
    return DataLoss("store: the record of revision " + std::to_string(id->revision.main) +
                    " is missing or damaged");
  }
  AddRecord(batch, address, id->revision, id->tombstone, fields, record);
  return absl::OkStatus();
}

StatusOr<bool> HasOldRecords(const backend::Backend& backend) {
  const auto entries = backend.NewIterator(nullptr, "k", "l");
  MS_RETURN_IF_ERROR(entries->status());
  return entries->Valid();
}

// Comes last: with deletes among the new rows, each lookup of an old record would search those too.
Status DeleteOldRecords(backend::Backend& backend) {
  const auto entries = backend.NewIterator(nullptr, "k", "l");
  for (backend::WriteBatch batch; entries->Valid(); batch.Clear()) {
    for (; entries->Valid() && batch.bytes() < kUpgradeBatchBytes; entries->Next()) {
      batch.Delete(entries->key());
    }
    MS_RETURN_IF_ERROR(backend.Write(batch, backend.applied()));
  }
  return entries->status();
}

}  // namespace

StatusOr<uint64_t> UpgradeBytes(const backend::Backend& backend) {
  if (backend.records_end() > 0) {
    return 0;
  }
  uint64_t bytes = 0;
  const auto entries = backend.NewIterator(nullptr, "k", "l");
  for (; entries->Valid(); entries->Next()) {
    bytes += 2 * entries->key().size() + entries->value().size();
  }
  MS_RETURN_IF_ERROR(entries->status());
  return bytes;
}

Status UpgradeRecords(backend::Backend& backend) {
  std::string from;
  MS_ASSIGN_OR_RETURN(const bool begun, backend.Get(nullptr, kUpgradeRow, &from));
  MS_ASSIGN_OR_RETURN(const bool is_old, HasOldRecords(backend));
  if (!begun && !is_old) {
    return absl::OkStatus();
  }
  from = begun ? from : std::string(kRevisionEntries);
  uint64_t address = backend.records_end();
  backend::WriteBatch batch;
  for (uint64_t moved = 0; from != kRevisionEntriesEnd; batch.Clear()) {
    // A new iterator each time lets the engine drop the files that it has rewritten.
    const auto entries = backend.NewIterator(nullptr, from, kRevisionEntriesEnd);
    for (; entries->Valid() && batch.bytes() < kUpgradeBatchBytes; entries->Next(), ++moved) {
      if (moved % kUpgradeReportRecords == 0) {
        MS_LOG(kInfo, "upgrading the store to record files; this is done once")
            .Unsigned("records-done", moved);
      }
      MS_RETURN_IF_ERROR(MoveRecord(backend, *entries, &address, batch));
    }
    MS_RETURN_IF_ERROR(entries->status());
    from = entries->Valid() ? entries->key() : kRevisionEntriesEnd;
    batch.Put(kUpgradeRow, from);
    MS_RETURN_IF_ERROR(backend.Write(batch, backend.applied()));
  }
  MS_RETURN_IF_ERROR(DeleteOldRecords(backend));
  MS_RETURN_IF_ERROR(CollectGarbage(backend, /*everything=*/true, nullptr));
  batch.Delete(kUpgradeRow);
  MS_RETURN_IF_ERROR(backend.Write(batch, backend.applied()));
  return backend.Flush();
}

}  // namespace mainstay::mvcc
