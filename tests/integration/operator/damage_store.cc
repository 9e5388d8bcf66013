// Damages the store of a stopped member, so that corruption checks can be tried from outside.
#include <algorithm>
#include <cstdint>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <memory>
#include <string>
#include <vector>

#include "backend/backend.h"
#include "common/crc32c.h"
#include "common/go_text.h"
#include "mvcc/request.h"
#include "mvcc/rows.h"
#include "storage/data_dir.h"

namespace mainstay {
namespace {

constexpr char kUsage[] = R"(Usage: damage_store DATA_DIR WHAT WHICH [WAL_DIR]
  key KEY      changes the newest value of the key
  revision N   changes each value that revision N wrote
  page N       inverts the Nth 4 KiB (from 0) of the store's table files, in the order of their names
A changed value gets valid checksums, so only a comparison with other members finds it.
Stop the member with SIGTERM: after SIGKILL its newest writes are in the log, not in the store.
)";

struct StoredPut {
  std::string key;
  Revision revision;
};

// Returns the puts of `key`, or those of `revision` if the key is empty, oldest first.
StatusOr<std::vector<StoredPut>> FindPuts(const backend::Backend& store,
                                          const std::string& key,
                                          int64_t revision) {
  std::vector<StoredPut> puts;
  const auto rows =
      store.NewIterator(nullptr, mvcc::RevisionRowLower(0), mvcc::RevisionRowLower(INT64_MAX));
  for (; rows->Valid(); rows->Next()) {
    const auto id = mvcc::ParseRevisionRowKey(rows->key());
    const auto row = mvcc::DecodeRevisionRow(rows->value());
    if (!id || !row) {
      return DataLoss("a revision row is damaged already");
    }
    if (!id->tombstone && (key.empty() ? id->revision.main == revision : row->user_key == key)) {
      puts.push_back({std::string(row->user_key), id->revision});
    }
  }
  MS_RETURN_IF_ERROR(rows->status());
  return puts;
}

Status ChangeValue(backend::Backend& store, const StoredPut& put) {
  const std::string row_key = mvcc::RecordRowKey(put.key, put.revision);
  std::string before;
  MS_ASSIGN_OR_RETURN(const bool found, store.Get(nullptr, row_key, &before));
  mvcc::Record record;
  if (!found || !mvcc::DecodeRecord(before, &record)) {
    return DataLoss("the record is damaged already");
  }
  std::string value(record.value.empty() ? " " : record.value);
  ++value[0];
  record.value = value;
  std::string after(mvcc::EncodedSize(record), '\0');
  mvcc::EncodeRecord(record, after.data());
  backend::WriteBatch batch;
  batch.Put(row_key, after);
  batch.Put(mvcc::RevisionRowKey(put.revision, false),
            mvcc::EncodeRevisionRow({put.key, static_cast<uint32_t>(after.size()), Crc32c(after)}));
  std::printf("changing %s at revision %ld\n", GoQuote(put.key).c_str(), put.revision.main);
  return store.Write(batch, store.applied());
}

Status ChangeValues(const std::string& dir, const std::string& key, int64_t revision) {
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<backend::Backend> store, backend::OpenRocks(dir, {}));
  MS_ASSIGN_OR_RETURN(const std::vector<StoredPut> puts, FindPuts(*store, key, revision));
  if (puts.empty()) {
    return NotFound("the store has no such value");
  }
  for (size_t i = key.empty() ? 0 : puts.size() - 1; i < puts.size(); ++i) {
    MS_RETURN_IF_ERROR(ChangeValue(*store, puts[i]));
  }
  return store->Flush();
}

Status InvertPage(const std::string& dir, int64_t page) {
  constexpr int64_t kPageBytes = 4096;
  std::vector<std::string> tables;
  for (const auto& entry : std::filesystem::directory_iterator(dir)) {
    if (entry.path().extension() == ".sst") {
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
  server::Options options;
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
  // This takes the directory's lock, so it fails while the member runs.
  MS_ASSIGN_OR_RETURN(const server::DataDir dir, server::OpenDataDir(PosixFileSystem(), options));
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
