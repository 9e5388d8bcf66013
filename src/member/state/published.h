// Published holds a small value that one thread replaces as a whole, and that any thread reads.
// Readers take no lock and write no shared memory, so each request can afford to read the value.
//
// Threads     Only one thread at a time may call Set().
// Sources     It is a sequence lock. See Boehm, "Can seqlocks get along with programming language
//             memory models?" (2012).
#pragma once

#include <array>
#include <atomic>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <thread>

namespace mainstay::member {

// T must be trivially copyable, and its size must be a multiple of 8 bytes, because it is copied as
// 64-bit words.
template <class T>
class Published {
 public:
  Published() { Set(T()); }

  void Set(const T& value) {
    const auto words = std::bit_cast<Words>(value);
    ++version_;
    for (size_t i = 0; i < words.size(); ++i) {
      // Release ordering makes a reader that sees a new word also see the changed version.
      words_[i].store(words[i], std::memory_order_release);
    }
    ++version_;
  }
  // Returns the last value that was set.
  T Get() const {
    for (Words words;; std::this_thread::yield()) {
      const uint64_t before = version_.load();
      for (size_t i = 0; i < words.size(); ++i) {
        words[i] = words_[i].load();
      }
      // If a Set() was running or has begun since, the words may come from two different values.
      if (before % 2 == 0 && version_.load() == before) {
        return std::bit_cast<T>(words);
      }
    }
  }

 private:
  static constexpr size_t kWords = sizeof(T) / sizeof(uint64_t);
  using Words = std::array<uint64_t, kWords>;
  std::atomic<uint64_t> version_{0};  // It is odd while Set() is running.
  // The words are atomic, because a reader may copy them during a Set(), which would otherwise be a
  // data race.
  std::array<std::atomic<uint64_t>, kWords> words_{};
};

}  // namespace mainstay::member
