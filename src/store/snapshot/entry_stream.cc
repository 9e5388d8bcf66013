#include "store/snapshot/entry_stream.h"

#include "fmt/format.h"

#include "base/common/coding.h"
#include "base/common/crc32c.h"

namespace mainstay::snapshot {
namespace {

constexpr size_t kBucketNameBytesMax = 255;
constexpr size_t kWordBytes = sizeof(uint32_t);
constexpr size_t kEntryHeaderBytes = 2 * kWordBytes;  // The key length and the value length.

void AppendWord(std::string* out, size_t word) {
  char bytes[kWordBytes];
  StoreLE(bytes, static_cast<uint32_t>(word));
  out->append(bytes, kWordBytes);
}

}  // namespace

void EntryStreamWriter::Add(std::string_view key, std::string_view value) {
  AddSizeOnly(key, value.size());
  if (out_ != nullptr) {
    const size_t begin = out_->size();
    AppendWord(out_, key.size());
    AppendWord(out_, value.size());
    out_->append(key).append(value);
    crc_ = Crc32cExtend(crc_, std::string_view(*out_).substr(begin));
  }
}

void EntryStreamWriter::AddSizeOnly(std::string_view key, size_t value_bytes) {
  bytes_ += kEntryHeaderBytes + key.size() + value_bytes;
}

uint64_t EntryStreamWriter::Finish() {
  Add({}, {});
  if (out_ != nullptr) {
    AppendWord(out_, crc_);
  }
  return bytes_ + kWordBytes;
}

Status EntryStreamReader::Feed(std::string_view bytes) {
  unread_ += bytes;
  std::string_view rest = unread_;
  while (!ended_ && rest.size() >= kEntryHeaderBytes) {
    const uint64_t key_bytes = LoadLE<uint32_t>(rest.data());
    const uint64_t value_bytes = LoadLE<uint32_t>(rest.data() + kWordBytes);
    if (key_bytes + value_bytes > pair_bytes_max_) {
      return DataLoss(fmt::format(
          "snapshot: an entry has {} bytes, and the limit is {}; raise --max-request-bytes",
          key_bytes + value_bytes, pair_bytes_max_));
    }
    if (key_bytes == 0 && value_bytes > kBucketNameBytesMax) {
      return DataLoss("snapshot: a bucket's name is longer than 255 bytes");
    }
    if (rest.size() < kEntryHeaderBytes + key_bytes + value_bytes) {
      break;
    }
    rest.remove_prefix(kEntryHeaderBytes);
    MS_RETURN_IF_ERROR(Take(rest.substr(0, key_bytes), rest.substr(key_bytes, value_bytes)));
    rest.remove_prefix(key_bytes + value_bytes);
  }
  const size_t read = unread_.size() - rest.size();
  crc_ = Crc32cExtend(crc_, std::string_view(unread_).substr(0, read));
  unread_.erase(0, read);
  return ended_ && unread_.size() > kWordBytes
             ? DataLoss("snapshot: unexpected bytes follow the entry stream's checksum")
             : absl::OkStatus();
}

Status EntryStreamReader::Take(std::string_view key, std::string_view value) {
  if (!key.empty()) {
    if (bucket_.empty() || key <= last_key_) {
      return DataLoss("snapshot: an entry is out of order");
    }
    last_key_ = key;
    return visit_(bucket_, key, value);
  }
  ended_ = value.empty();
  if (!ended_ && value <= bucket_) {
    return DataLoss("snapshot: a bucket is out of order");
  }
  bucket_ = value;
  last_key_.clear();
  return absl::OkStatus();
}

Status EntryStreamReader::Finish() const {
  if (!ended_ || unread_.size() != kWordBytes) {
    return DataLoss("snapshot: the entry stream is truncated");
  }
  return LoadLE<uint32_t>(unread_.data()) == crc_
             ? absl::OkStatus()
             : DataLoss("snapshot: the entry stream has a checksum mismatch");
}

}  // namespace mainstay::snapshot
