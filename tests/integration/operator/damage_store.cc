// The damage_store command corrupts the store of a stopped member, so that tests can exercise the
// corruption checks on real processes.
#include <algorithm>
#include <cstdint>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <memory>
#include <string>
#include <vector>

#include "base/common/go_text.h"
#include "member/datadir/data_dir.h"
#include "store/backend/backend.h"
#include "store/mvcc/entries.h"
#include "store/mvcc/request.h"

namespace mainstay {
namespace {

constexpr char kUsage[] = R"(Usage: damage_store DATA_DIR WHAT WHICH [WAL_DIR]
  key KEY      changes the newest value of the key
  revision N   changes each value that revision N wrote
  page N       inverts the Nth 4 KiB page (from 0) of the value log and SST files, in name order
A changed value gets valid checksums, so only a comparison with other members finds it.
Stop the member with SIGTERM: after SIGKILL its newest writes are in the WAL, not in the store.
)";

// Returns the revision of the newest put of `key`.
StatusOr<Revision> NewestPut(const backend::Backend& store, const std::string& key) {
  Revision newest;
  const auto entries =
      store.NewIterator(nullptr, mvcc::kRevisionEntries, mvcc::kRevisionEntriesEnd);
  for (; entries->Valid(); entries->Next()) {
    MS_ASSIGN_OR_RETURN(const mvcc::RevisionEntry entry,
                        mvcc::DecodeRevisionEntry(entries->key(), entries->value()));
    if (!entry.version.tombstone && entry.user_key == key) {
      newest = entry.version.revision();
    }
  }
  MS_RETURN_IF_ERROR(entries->status());
  return newest;
}

// Appends a copy of the key-value that `entry` points to in the value log, and points `entry` at
// the copy. If `changes` is true, the copy gets a different value.
Status Rewrite(backend::Backend& store, mvcc::RevisionEntry entry, bool changes) {
  std::string bytes;
  const backend::RecordRef ref = entry.version.ref();
  MS_RETURN_IF_ERROR(store.ReadRecords(nullptr, {&ref, 1},
                                       [&](size_t, std::string_view found) { bytes = found; }));
  mvcc::Record record;
  if (!mvcc::DecodeRecord(bytes, &record)) {
    return DataLoss("the value log record is already corrupt");
  }
  std::string value(record.value.empty() ? " " : record.value);
  if (changes) {
    std::printf("changing %s at revision %ld\n", GoQuote(entry.user_key).c_str(),
                entry.version.mod);
    ++value[0];
    record.value = value;
  }
  std::string after(mvcc::EncodedSize(record), '\0');
  mvcc::EncodeRecord(record, after.data());
  backend::WriteBatch batch;
  uint64_t address = store.records_end();
  mvcc::AddRecord(batch, &address, entry.version.revision(), entry.version.tombstone, record,
                  after);
  return store.Write(batch, store.applied());
}

// Changes the newest value of `key` or, if `key` is empty, the values written at `revision`. Values
// live in the append-only value log, which must stay in revision order. So the function appends the
// changed value and then a copy of every later value.
Status ChangeValues(const std::string& dir, const std::string& key, int64_t revision) {
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<backend::Backend> store, backend::OpenRocks(dir, {}));
  MS_ASSIGN_OR_RETURN(const Revision newest, NewestPut(*store, key));
  bool changed = false;
  const auto entries =
      store->NewIterator(nullptr, mvcc::kRevisionEntries, mvcc::kRevisionEntriesEnd);
  for (; entries->Valid(); entries->Next()) {
    MS_ASSIGN_OR_RETURN(const mvcc::RevisionEntry entry,
                        mvcc::DecodeRevisionEntry(entries->key(), entries->value()));
    const bool changes =
        !entry.version.tombstone &&
        (key.empty() ? entry.version.mod == revision : entry.version.revision() == newest);
    changed = changed || changes;
    if (changed) {
      MS_RETURN_IF_ERROR(Rewrite(*store, entry, changes));
    }
  }
  MS_RETURN_IF_ERROR(entries->status());
  if (!changed) {
    return NotFound("the store has no such value");
  }
  MS_RETURN_IF_ERROR(PosixFileSystem().RemoveTree(dir + member::kIndexCheckpointFile));
  return store->Flush();
}

Status InvertPage(const std::string& dir, int64_t page) {
  constexpr int64_t kPageBytes = 4096;
  std::vector<std::string> tables;
  for (const auto& entry : std::filesystem::directory_iterator(dir)) {
    if (entry.path().extension() == ".sst" || entry.path().extension() == ".rec") {
      tables.push_back(entry.path());
    }
  }
  std::sort(tables.begin(), tables.end());
  for (const std::string& path : tables) {
    const auto size = static_cast<int64_t>(std::filesystem::file_size(path));
    if (const int64_t pages = (size + kPageBytes - 1) / kPageBytes; page >= pages) {
      page -= pages;
      continue;
    }
    const int64_t offset = page * kPageBytes, length = std::min(kPageBytes, size - offset);
    std::printf("inverting %ld bytes at offset %ld of %s\n", length, offset, path.c_str());
    std::fstream file(path, std::ios::in | std::ios::out | std::ios::binary);
    char bytes[kPageBytes] = {};
    file.seekg(offset).read(bytes, length);
    for (char& byte : bytes) {
      byte = static_cast<char>(~byte);
    }
    return file.seekp(offset).write(bytes, length).flush() ? Status()
                                                           : Internal("cannot change " + path);
  }
  return NotFound("the store has no such page");
}

Status Damage(const std::vector<std::string>& args) {
  member::Options options;
  options.data_dir = args[0];
  options.wal_dir = args.size() > 3 ? args[3] : "";
  const std::string &what = args[1], &which = args[2];
  const Parsed<int64_t> number = GoParseInt(which, 10);
  if (what != "key" &&
      ((what != "revision" && what != "page") || !number.ok() || number.value < 0)) {
    return InvalidArgument(kUsage);
  }
  if (!PosixFileSystem().Exists(options.data_dir + "/member/member.id")) {
    return NotFound(options.data_dir + " is not a data directory of Mainstay");
  }
  // OpenDataDir() locks the directory, so it fails while the member is running.
  MS_ASSIGN_OR_RETURN(const member::DataDir dir, member::OpenDataDir(PosixFileSystem(), options));
  if (!dir.has_store) {
    return NotFound(options.data_dir + " has no store");
  }
  return what == "page" ? InvertPage(dir.store, number.value)
                        : ChangeValues(dir.store, what == "key" ? which : "", number.value);
}

}  // namespace
}  // namespace mainstay

int main(int argc, char** argv) {
  const mainstay::Status status = argc == 4 || argc == 5
                                      ? mainstay::Damage({argv + 1, argv + argc})
                                      : mainstay::InvalidArgument(mainstay::kUsage);
  if (!status.ok()) {
    std::fprintf(stderr, "%s\n", std::string(status.message()).c_str());
  }
  return status.ok() ? 0 : 1;
}
