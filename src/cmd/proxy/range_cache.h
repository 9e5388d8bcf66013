// RangeCache: recent answers, for serializable ranges.
//
// Invariants  I1 an answer is not stored if its keys were invalidated after its read began.
// Threads     The loop's.
// Limits      2,048 answers (etcd's number) of 64 MiB together; the oldest go first. An answer is
//             used for five seconds, because writes that bypass the proxy invalidate nothing.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/buffer.h"
#include "base/common/metrics.h"
#include "base/env/clock.h"
#include "cmd/proxy/key_space.h"

namespace mainstay::proxy {

class RangeCache {
 public:
  explicit RangeCache(MetricRegistry& metrics);

  // `question` names the request and who asks.
  std::optional<Buffer> Find(std::string_view question, int64_t revision_min, MonoTime now);
  bool Has(std::string_view question) const { return tickets_.contains(question); }
  // Called before a member is asked; drops an earlier answer. The ticket is for Fill().
  uint64_t Reserve(std::string question, KeyInterval keys, MonoTime now);
  void Fill(uint64_t ticket, Buffer answer, int64_t revision);
  void Invalidate(const std::vector<KeyInterval>& changed);

 private:
  struct CachedRange {
    std::string question;
    KeyInterval keys;
    MonoTime expires;
    Buffer answer{};
    int64_t revision = 0;  // 0 until it is filled
    size_t bytes() const {
      return question.size() + keys.key.size() + keys.end.size() + answer.size();
    }
  };
  void Erase(uint64_t ticket);
  void Trim();

  Gauge& size_;
  Gauge& hits_;
  Gauge& misses_;
  std::map<uint64_t, CachedRange> ranges_;        // by ticket
  std::map<std::string_view, uint64_t> tickets_;  // by question
  uint64_t last_ticket_ = 0;
  size_t bytes_ = 0;
};

}  // namespace mainstay::proxy
