// SimilarityIndex finds an earlier block of bytes that resembles a new one, such as a previous
// version of a pod or another replica of it. It looks only at the content, and knows no keys. A
// wrong answer costs disk space, but does no other harm.
//
// Threads     Not thread-safe.
// Limits      The index takes 128 KiB. Newer blocks displace older ones.
// Sources     The sketch is a one-permutation MinHash (Li, Owen and Zhang, NIPS 2012).
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

namespace mainstay::backend {

// A summary of a block, which consists of 16 hashes called features. The share of features that two
// blocks have in common estimates the share of content that they have in common.
using Sketch = std::array<uint32_t, 16>;

// Returns the sketch of `bytes`.
Sketch SketchOf(std::string_view bytes);

class SimilarityIndex {
 public:
  // Remembers that the block with the number `block` has this sketch.
  void Add(const Sketch& sketch, uint32_t block);
  // Returns the block that shares the most features with `sketch`, or nullopt if no block shares at
  // least `features_min`. REQUIRES: features_min > 0.
  std::optional<uint32_t> Find(const Sketch& sketch, size_t features_min) const;

 private:
  static constexpr uint32_t kSlots = 1 << 15;
  // A hash table from features to blocks. The upper 24 bits of a slot are the block's number plus
  // one, and the lower 8 bits are a part of the feature. An empty slot is 0.
  std::vector<uint32_t> slots_ = std::vector<uint32_t>(kSlots);
};

}  // namespace mainstay::backend
