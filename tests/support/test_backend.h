// An in-memory backend with helpers that let a test write batches and inspect the stored entries.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "base/common/check.h"
#include "store/backend/backend.h"

namespace mainstay::test {

class TestBackend {
 public:
  // Calls `fill` with an empty batch, and writes that batch at the next Raft index.
  void Write(const std::function<void(backend::WriteBatch&)>& fill) {
    backend::WriteBatch batch;
    fill(batch);
    MS_CHECK(backend_->Write(batch, {Index(++index_), Term(1)}).ok());
  }
  // Returns the value of `key` in `bucket`, or nullopt if the key does not exist.
  std::optional<std::string> Get(std::string_view bucket, std::string_view key) const {
    std::string value;
    const auto found = backend_->Get(nullptr, backend::StateKey(bucket, key), &value);
    MS_CHECK(found.ok());
    return *found ? std::optional(value) : std::nullopt;
  }
  // Calls `f(key, value)` for every entry in `bucket`.
  void ForEach(std::string_view bucket,
               const std::function<void(std::string_view, std::string_view)>& f) const {
    const Status status = backend::ForEachBucketEntry(
        *backend_, nullptr, bucket, [&](std::string_view key, std::string_view value) {
          f(key, value);
          return Status();
        });
    MS_CHECK(status.ok());
  }

 private:
  std::unique_ptr<backend::MemoryBackend> backend_ = backend::NewMemoryBackend();
  uint64_t index_ = 0;
};

}  // namespace mainstay::test
