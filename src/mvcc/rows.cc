#include "mvcc/rows.h"

#include "common/coding.h"

namespace mainstay::mvcc {

std::string RecordRowPrefix(std::string_view user_key) {
  std::string out;
  out.reserve(user_key.size() + 3 + 16);
  out.push_back('k');
  for (size_t zero = user_key.find('\0'); zero != std::string_view::npos;
       zero = user_key.find('\0')) {
    out.append(user_key.substr(0, zero + 1));
    out.push_back('\xFF');
    user_key.remove_prefix(zero + 1);
  }
  out.append(user_key);
  out.push_back('\0');
  out.push_back('\1');
  return out;
}

std::string RecordRowKey(std::string_view user_key, Revision revision) {
  std::string out = RecordRowPrefix(user_key);
  AppendBE64(&out, ~static_cast<uint64_t>(revision.main));
  AppendBE64(&out, ~static_cast<uint64_t>(revision.sub));
  return out;
}

bool IsRecordRow(std::string_view row_key, std::string_view user_key, Revision revision) {
  const size_t size = user_key.size();
  if (row_key.size() != 1 + size + 2 + 16) {
    // Longer ones hold escaped zeros.
    return row_key.size() > 1 + size + 2 + 16 && row_key == RecordRowKey(user_key, revision);
  }
  const char* const tail = row_key.data() + 1 + size;
  return user_key.find('\0') == std::string_view::npos && tail[0] == '\0' && tail[1] == '\1' &&
         LoadBE64(tail + 2) == ~static_cast<uint64_t>(revision.main) &&
         LoadBE64(tail + 10) == ~static_cast<uint64_t>(revision.sub) &&
         row_key.substr(1, size) == user_key;
}

std::optional<RecordRowParts> SplitRecordRowKey(std::string_view row_key) {
  if (row_key.size() < 1 + 2 + 16 || row_key[0] != 'k') {
    return std::nullopt;
  }
  const char* const tail = row_key.data() + row_key.size() - 16;
  return RecordRowParts{
      row_key.substr(0, row_key.size() - 16),
      {static_cast<int64_t>(~LoadBE64(tail)), static_cast<int64_t>(~LoadBE64(tail + 8))}};
}

bool DecodeRecordRowHead(std::string_view head, std::string* user_key) {
  user_key->clear();
  std::string_view key = head.substr(1);
  while (true) {
    const size_t zero = key.find('\0');
    if (zero == std::string_view::npos || zero + 1 >= key.size()) {
      return false;
    }
    user_key->append(key.substr(0, zero));
    const char mark = key[zero + 1];
    key.remove_prefix(zero + 2);
    if (mark == '\1') {
      return key.empty();
    }
    if (mark != '\xFF') {
      return false;
    }
    user_key->push_back('\0');
  }
}

std::optional<RecordRow> ParseRecordRowKey(std::string_view row_key) {
  const auto parts = SplitRecordRowKey(row_key);
  RecordRow out;
  if (!parts || !DecodeRecordRowHead(parts->head, &out.user_key)) {
    return std::nullopt;
  }
  out.revision = parts->revision;
  return out;
}

namespace {

void AppendRevisionKey(std::string* out, Revision revision, bool tombstone) {
  AppendBE64(out, static_cast<uint64_t>(revision.main));
  out->push_back('_');
  AppendBE64(out, static_cast<uint64_t>(revision.sub));
  if (tombstone) {
    out->push_back('t');
  }
}

}  // namespace

std::string RevisionKey(Revision revision, bool tombstone) {
  std::string out;
  out.reserve(18);
  AppendRevisionKey(&out, revision, tombstone);
  return out;
}

std::string RevisionRowKey(Revision revision, bool tombstone) {
  std::string out;
  out.reserve(19);
  out.push_back('r');
  AppendRevisionKey(&out, revision, tombstone);
  return out;
}

std::string RevisionRowLower(int64_t main) {
  std::string out = "r";
  AppendBE64(&out, static_cast<uint64_t>(main));
  return out;
}

std::optional<RevisionRowId> ParseRevisionRowKey(std::string_view row_key) {
  const bool tombstone = row_key.size() == 19;
  if ((row_key.size() != 18 && !tombstone) || row_key[0] != 'r' || row_key[9] != '_' ||
      (tombstone && row_key[18] != 't')) {
    return std::nullopt;
  }
  RevisionRowId out;
  out.revision.main = static_cast<int64_t>(LoadBE64(row_key.data() + 1));
  out.revision.sub = static_cast<int64_t>(LoadBE64(row_key.data() + 10));
  out.tombstone = tombstone;
  return out;
}

std::string EncodeRevisionRow(const RevisionRow& row) {
  std::string out;
  out.reserve(row.user_key.size() + 9);
  char crc[4];
  StoreBE32(crc, row.record_crc);
  out.append(crc, 4);
  AppendVarint(&out, row.record_bytes);
  out.append(row.user_key);
  return out;
}

std::optional<RevisionRow> DecodeRevisionRow(std::string_view bytes) {
  if (bytes.size() < 5) {
    return std::nullopt;
  }
  const char* at = bytes.data() + 4;
  const char* const end = bytes.data() + bytes.size();
  uint64_t length = 0;
  if (!ConsumeVarint(&at, end, &length) || length > UINT32_MAX) {
    return std::nullopt;
  }
  return RevisionRow{.user_key = {at, static_cast<size_t>(end - at)},
                     .record_bytes = static_cast<uint32_t>(length),
                     .record_crc = LoadBE32(bytes.data())};
}

}  // namespace mainstay::mvcc
