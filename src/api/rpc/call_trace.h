// CallTrace holds what the log may later say of a call: who asked for what, and where the time went.
//
// Role        Handlers fill it in. RequestLog and CostTable read it.
// Invariants  I1 the phases add up to `counted_until - began`.
// Threads     The call's loop. A pool thread writes the two atomics.
// Limits      Addresses, names and prefixes are cut after 64 bytes, so that nothing is allocated.
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <string>
#include <string_view>

#include "api/rpc/status.h"
#include "base/common/buffer.h"
#include "base/env/clock.h"

namespace mainstay::rpc {

class ShortText {
 public:
  static constexpr size_t kBytesMax = 64;

  void Set(std::string_view text) { size_ = static_cast<uint8_t>(text.copy(bytes_, kBytesMax)); }
  // Keeps the part that `text` also starts with.
  void KeepCommonPrefix(std::string_view text) {
    if (!text.starts_with(view())) {
      size_ = static_cast<uint8_t>(
          std::mismatch(bytes_, bytes_ + size_, text.begin(), text.end()).first - bytes_);
    }
  }
  std::string_view view() const { return {bytes_, size_}; }

 private:
  uint8_t size_ = 0;
  char bytes_[kBytesMax] = {};
};

// Who asks, and for which keys.
struct CallSubject {
  // Narrows `prefix` so that it also covers this key or range.
  void AddKeys(std::string_view key, std::string_view range_end) {
    if (!range_end.empty()) {
      ranges = true;
      const auto [in_key, in_end] =
          std::mismatch(key.begin(), key.end(), range_end.begin(), range_end.end());
      // All keys of ["a/x", "a0") start with "a/".
      const bool next_byte = in_key != key.end() && range_end.end() - in_end == 1 &&
                             static_cast<uint8_t>(*in_key) + 1 == static_cast<uint8_t>(*in_end);
      const bool open_ended = range_end == std::string_view("\0", 1);
      key = key.substr(
          0, open_ended ? 0 : static_cast<size_t>(in_key - key.begin() + (next_byte ? 1 : 0)));
    }
    if (has_keys) {
      prefix.KeepCommonPrefix(key);
    } else {
      prefix.Set(key);
      has_keys = true;
    }
  }

  ShortText address;
  ShortText user;  // the login, or else the common name of the certificate
  ShortText prefix;
  bool has_keys = false;
  bool ranges = false;  // false if it asks for single keys only
};

struct CallUsage {
  uint64_t requests = 0, responses = 0;  // messages
  uint64_t received_bytes = 0, sent_bytes = 0;
  std::chrono::nanoseconds busy{0};  // how long threads worked for the call
};

enum class CallPhase : uint8_t {
  kQueue,
  kReadIndex,
  kLogSync,
  kApply,
  kRead,
  kSending,
  kOther,
  kCount
};

struct CallTrace {
  explicit CallTrace(MonoTime start) : began(start), counted_until(start) {}

  // Gives `phase` the time up to `until` that no phase has yet.
  void Lap(CallPhase phase, MonoTime until) {
    if (until > counted_until) {
      spent[static_cast<size_t>(phase)] += until - counted_until;
      counted_until = until;
    }
  }
  // Marks a range or a txn that writes nothing. `kind` is etcd's name for it.
  void SetReadOnly(std::string_view kind) {
    read_kind = kind;
    works_on = CallPhase::kRead;
  }

  CallSubject subject;
  CallUsage uncharged;  // not in the loop's CostTable yet

  const MonoTime began;
  MonoTime counted_until;
  std::array<std::chrono::nanoseconds, static_cast<size_t>(CallPhase::kCount)> spent{};
  CallPhase waits_for = CallPhase::kQueue;  // gets the time until the next Call::Work begins
  CallPhase works_on = CallPhase::kOther;   // gets the time inside Call::Work and on a pool
  std::atomic<MonoTime> pool_began{};
  std::atomic<std::chrono::nanoseconds> pool_took{};

  // The request is kept until the answer begins. A long answer keeps its description instead.
  Buffer request;
  std::string description;
  std::string_view read_kind;
  uint64_t request_bytes = 0, response_bytes = 0;
  int64_t request_count = 0;   // operations that ran in a put or a txn
  int64_t response_count = 0;  // keys in the range, or keys deleted
  int64_t revision = 0;
  Code code = Code::kOk;
};

}  // namespace mainstay::rpc
