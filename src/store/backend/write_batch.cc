// Implements WriteBatch and the helpers for bucket entries, which backend.h declares.
#include "store/backend/backend.h"

namespace mainstay::backend {

void WriteBatch::Put(std::string_view key, std::string_view value) {
  changes_.push_back({data_.size(), static_cast<uint32_t>(key.size()),
                      static_cast<uint32_t>(value.size()), false});
  data_.append(key);
  data_.append(value);
}

void WriteBatch::Delete(std::string_view key) {
  changes_.push_back({data_.size(), static_cast<uint32_t>(key.size()), 0, true});
  data_.append(key);
}

void WriteBatch::AddRecord(NewRecord record) {
  record_bytes_ += record.bytes.size();
  records_.push_back(std::move(record));
}

void WriteBatch::Clear() {
  records_.clear();
  record_bytes_ = 0;
  last_entry_.reset();
  status_ = absl::OkStatus();
  changes_.clear();
  data_.clear();
}

std::string StateKey(std::string_view bucket, std::string_view key) {
  std::string out;
  out.reserve(bucket.size() + key.size() + 2);
  out.push_back('s');
  out.append(bucket);
  out.push_back('\0');
  out.append(key);
  return out;
}

void PutBucketEntry(WriteBatch& batch,
                    std::string_view bucket,
                    std::string_view key,
                    std::string_view value) {
  batch.Put(StateKey(bucket, key), value);
}

void DeleteBucketEntry(WriteBatch& batch, std::string_view bucket, std::string_view key) {
  batch.Delete(StateKey(bucket, key));
}

Status ForEachBucketEntry(const Backend& backend,
                          const Snapshot* snapshot,
                          std::string_view bucket,
                          const std::function<Status(std::string_view, std::string_view)>& visit) {
  const std::string lower = StateKey(bucket, "");
  std::string upper = lower;
  upper.back() = '\1';
  const std::unique_ptr<Iterator> it = backend.NewIterator(snapshot, lower, upper);
  for (; it->Valid(); it->Next()) {
    MS_RETURN_IF_ERROR(visit(it->key().substr(lower.size()), it->value()));
  }
  return it->status();
}

}  // namespace mainstay::backend
