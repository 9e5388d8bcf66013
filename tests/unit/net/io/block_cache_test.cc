// Tests the per-thread cache of small memory blocks. Blocks must be large enough and must not
// overlap, and each thread may cache only a limited number. Tests that count cached blocks run on a
// new thread, so that they start with an empty cache.
#include "net/io/block_cache.h"

#include <cstdint>
#include <cstring>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "gtest/gtest.h"

#include "net/server/http2_memory.h"

namespace mainstay::net {
namespace {

TEST(BlockCacheTest, ReusedBlocksOfEverySizeDoNotOverlap) {
  // The second round reuses the cached blocks of each size class, in reverse order.
  for (int round = 0; round < 2; ++round) {
    std::vector<char*> blocks(1200);
    for (size_t bytes = 0; bytes < blocks.size(); ++bytes) {
      blocks[bytes] = static_cast<char*>(TakeBlock(bytes));
      std::memset(blocks[bytes], static_cast<char>(bytes), bytes);
    }
    for (size_t bytes = 0; bytes < blocks.size(); ++bytes) {
      EXPECT_EQ(std::string_view(blocks[bytes], bytes),
                std::string(bytes, static_cast<char>(bytes)));
      ReturnBlock(blocks[bytes], bytes);
    }
  }
}

TEST(BlockCacheTest, AThreadKeepsALimitedNumberOfSmallBlocks) {
  std::thread([] {
    std::vector<void*> blocks(kCachedBlocksMax + 10);
    for (int round = 0; round < 2; ++round) {
      for (void*& block : blocks) {
        block = TakeBlock(1024);
      }
      ReturnBlock(TakeBlock(1025), 1025);
      EXPECT_EQ(CachedBlockCount(), 0u);
      for (void* block : blocks) {
        ReturnBlock(block, 1024);
      }
      EXPECT_EQ(CachedBlockCount(), kCachedBlocksMax);
    }
  }).join();
}

TEST(BlockCacheTest, ExitingThreadCachesNothing) {
  struct ReturnsLast {
    ~ReturnsLast() {
      ReturnBlock(TakeBlock(100), 100);
      EXPECT_EQ(CachedBlockCount(), 0u);
    }
  };
  std::thread([] {
    static thread_local const ReturnsLast last;
    ReturnBlock(TakeBlock(200), 200);
  }).join();
}

TEST(BlockCacheTest, Nghttp2AllocatorBehavesLikeMalloc) {
  Http2Memory allocator;
  const nghttp2_mem* const memory = allocator.functions();
  void* const self = memory->mem_user_data;
  void* data = std::memset(memory->realloc(nullptr, 40, self), 'x', 40);
  data = memory->realloc(data, 5000, self);
  EXPECT_GE(allocator.bytes(), 5000U);
  data = memory->realloc(data, 30, self);
  EXPECT_EQ(memory->realloc(data, SIZE_MAX, self), nullptr);
  EXPECT_EQ(std::string_view(static_cast<char*>(data), 30), std::string(30, 'x'));
  memory->free(data, self);
  data = memory->calloc(3, 10, self);
  EXPECT_EQ(std::string_view(static_cast<char*>(data), 30), std::string(30, '\0'));
  memory->free(data, self);
  memory->free(nullptr, self);
  EXPECT_EQ(memory->calloc(SIZE_MAX / 2 + 1, 2, self), nullptr);
  EXPECT_EQ(allocator.bytes(), 0U);
}

}  // namespace
}  // namespace mainstay::net
