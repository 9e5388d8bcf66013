#include "store/backend/similarity_index.h"

#include <algorithm>

#include "base/common/coding.h"

namespace mainstay::backend {
namespace {

// A sketch is computed from samples, which are the 16 bytes that start at an anchor byte. Unlike
// fixed positions, anchors select the same samples after an insertion has shifted the content. The
// letter is frequent in text, and is as good as any other byte in binary data.
constexpr char kAnchor = 'e';
constexpr size_t kSampleBytes = 16;
constexpr uint32_t kNoFeature = UINT32_MAX;
constexpr uint32_t kIndexedBlocksMax = (1 << 24) - 1;

uint32_t TagOf(uint32_t feature) {
  return feature >> 15 & 0xFF;
}

}  // namespace

Sketch SketchOf(std::string_view bytes) {
  Sketch sketch;
  sketch.fill(kNoFeature);
  for (size_t at = bytes.find(kAnchor); at < bytes.size() && bytes.size() - at >= kSampleBytes;
       at = bytes.find(kAnchor, at + kSampleBytes)) {
    const char* const sample = bytes.data() + at;
    const uint64_t hash =
        (LoadLE<uint64_t>(sample) * 0x9E3779B97F4A7C15 + LoadLE<uint64_t>(sample + 8)) *
        0xD6E8FEB86659FD93;
    uint32_t& feature = sketch[hash >> 60];
    feature = std::min(feature, static_cast<uint32_t>(hash >> 28));
  }
  return sketch;
}

void SimilarityIndex::Add(const Sketch& sketch, uint32_t block) {
  for (const uint32_t feature : sketch) {
    if (feature != kNoFeature && block < kIndexedBlocksMax) {
      slots_[feature % kSlots] = (block + 1) << 8 | TagOf(feature);
    }
  }
}

std::optional<uint32_t> SimilarityIndex::Find(const Sketch& sketch, size_t features_min) const {
  Sketch votes;  // For each feature, the number plus one of the block that has it, or 0.
  std::ranges::transform(sketch, votes.begin(), [this](uint32_t feature) {
    const uint32_t slot = slots_[feature % kSlots];
    return feature != kNoFeature && (slot & 0xFF) == TagOf(feature) ? slot >> 8 : 0;
  });
  std::optional<uint32_t> best;
  for (const uint32_t vote : votes) {
    if (const auto shared = static_cast<size_t>(std::ranges::count(votes, vote));
        vote != 0 && shared >= features_min) {
      best = vote - 1;
      features_min = shared + 1;
    }
  }
  return best;
}

}  // namespace mainstay::backend
