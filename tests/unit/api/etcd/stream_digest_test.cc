// Tests that StreamDigest computes the right SHA-256 while its work pool is busy, idle or full.
#include "api/etcd/stream_digest.h"

#include <gtest/gtest.h>
#include <openssl/sha.h>

#include <string>
#include <utility>
#include <vector>

namespace mainstay::api {
namespace {

// A work pool that only stores its jobs, so that the test decides when they run.
class HeldJobs : public WorkPool {
 public:
  bool TrySubmit(absl::AnyInvocable<void()> work) override {
    if (!full) {
      jobs.push_back(std::move(work));
    }
    return !full;
  }
  bool full = false;
  std::vector<absl::AnyInvocable<void()>> jobs;
};

// Adds `count` different chunks of two buffers each to `digest`, and returns the added bytes.
std::string AddChunks(StreamDigest& digest, int count, size_t waiting_bytes_max) {
  std::string all;
  for (int i = 0; i < count; ++i) {
    BufferChain chunk(Buffer::Copy(std::to_string(i)));
    chunk.Append(Buffer::Copy(std::string(1000, static_cast<char>(i))));
    all += chunk.ToString();
    digest.Add(std::move(chunk), waiting_bytes_max);
  }
  return all;
}

std::string DigestOf(const std::string& bytes) {
  std::string out(SHA256_DIGEST_LENGTH, '\0');
  SHA256(reinterpret_cast<const unsigned char*>(bytes.data()), bytes.size(),
         reinterpret_cast<unsigned char*>(out.data()));
  return out;
}

TEST(StreamDigest, KeepsTheOrderWhileOtherThreadsHash) {
  const std::unique_ptr<WorkPool> pool = NewThreadPool("test", 3, 100);
  StreamDigest digest(*pool);
  std::string all;
  for (const size_t waiting_bytes_max : {4000U, 0U, 1U, 100000U}) {
    all += AddChunks(digest, 2000, waiting_bytes_max);
  }
  EXPECT_EQ(digest.Finish(), DigestOf(all));
}

TEST(StreamDigest, DoesNotWaitForAJobThatHasNotBegun) {
  HeldJobs pool;
  {
    StreamDigest digest(pool);
    const std::string all = AddChunks(digest, 50, 4000);
    EXPECT_EQ(digest.Finish(), DigestOf(all));
  }
  ASSERT_EQ(pool.jobs.size(), 1U);
  pool.jobs[0]();
}

TEST(StreamDigest, ResubmitsAfterThePoolWasFull) {
  HeldJobs pool;
  StreamDigest digest(pool);
  pool.full = true;
  std::string all = AddChunks(digest, 10, 4000);
  pool.full = false;
  all += AddChunks(digest, 1, 0);
  EXPECT_TRUE(pool.jobs.empty());
  all += AddChunks(digest, 2, 4000);
  ASSERT_EQ(pool.jobs.size(), 1U);
  pool.jobs[0]();
  EXPECT_EQ(digest.Finish(), DigestOf(all));
}

}  // namespace
}  // namespace mainstay::api
