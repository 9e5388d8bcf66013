// KeyOrder chooses the key number for each request of the load generator.
#pragma once

#include <cmath>
#include <string>

#include "base/env/random.h"

namespace mainstay::bench {

class KeyOrder {
 public:
  // `order` is "random", "sequential" or "zipf". The sequential order keeps counting beyond `keys`.
  KeyOrder(const std::string& order, int64_t keys, uint64_t seed)
      : sequential_(order == "sequential"),
        zipf_(order == "zipf"),
        keys_(static_cast<uint64_t>(keys)),
        random_(seed) {
    if (zipf_) {
      for (uint64_t i = 1; i <= keys_; ++i) {
        sum_ += std::pow(1.0 / static_cast<double>(i), kSkew);
      }
      const double first_two = 1 + std::pow(0.5, kSkew);
      spread_ =
          (1 - std::pow(2.0 / static_cast<double>(keys_), 1 - kSkew)) / (1 - first_two / sum_);
    }
  }
  // Returns the number of the key for the next request.
  int64_t Next() {
    return static_cast<int64_t>(sequential_ ? next_++
                                : zipf_     ? Scatter(ZipfRank())
                                            : random_.Below(keys_));
  }

 private:
  // This is YCSB's skew. With 10,000 keys, the most popular key gets a tenth of the requests.
  static constexpr double kSkew = 0.99;

  // Returns a Zipf-distributed rank, where 0 is the most popular. The method is from Gray et al.,
  // "Quickly Generating Billion-Record Synthetic Databases".
  uint64_t ZipfRank() {
    const double u = static_cast<double>(random_.Next64() >> 11) * 0x1p-53;
    if (u * sum_ < 1) {
      return 0;
    }
    if (u * sum_ < 1 + std::pow(0.5, kSkew)) {
      return 1 % keys_;
    }
    const double at = std::pow(spread_ * u - spread_ + 1, 1 / (1 - kSkew));
    const auto rank = static_cast<uint64_t>(static_cast<double>(keys_) * at);
    return rank < keys_ ? rank : keys_ - 1;
  }
  // Maps a rank to a pseudorandom key, so that popular keys are not adjacent in the store.
  uint64_t Scatter(uint64_t rank) const { return SeededRandom(rank).Next64() % keys_; }

  const bool sequential_;
  const bool zipf_;
  const uint64_t keys_;
  SeededRandom random_;
  uint64_t next_ = 0;
  double sum_ = 0;
  double spread_ = 0;
};

}  // namespace mainstay::bench
