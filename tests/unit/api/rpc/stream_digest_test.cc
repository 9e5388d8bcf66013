#include "api/rpc/stream_digest.h"

#include <gtest/gtest.h>
#include <openssl/sha.h>

#include <string>
#include <utility>
#include <vector>

namespace mainstay::rpc {
namespace {

// Keeps its jobs until the test runs them.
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

// Adds `count` different pieces of two parts each, and returns their bytes.
std::string AddPieces(StreamDigest& digest, int count, size_t waiting_bytes_max) {
  std::string all;
  for (int i = 0; i < count; ++i) {
    BufferChain piece(Buffer::Copy(std::to_string(i)));
    piece.Append(Buffer::Copy(std::string(1000, static_cast<char>(i))));
    all += piece.ToString();
    digest.Add(std::move(piece), waiting_bytes_max);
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
    all += AddPieces(digest, 2000, waiting_bytes_max);
  }
  EXPECT_EQ(digest.Finish(), DigestOf(all));
}

TEST(StreamDigest, DoesNotWaitForAJobThatHasNotBegun) {
  HeldJobs pool;
  {
    StreamDigest digest(pool);
    const std::string all = AddPieces(digest, 50, 4000);
    EXPECT_EQ(digest.Finish(), DigestOf(all));
  }
  ASSERT_EQ(pool.jobs.size(), 1U);
  pool.jobs[0]();
}

TEST(StreamDigest, AsksAgainAfterThePoolWasFull) {
  HeldJobs pool;
  StreamDigest digest(pool);
  pool.full = true;
  std::string all = AddPieces(digest, 10, 4000);
  pool.full = false;
  all += AddPieces(digest, 1, 0);
  EXPECT_TRUE(pool.jobs.empty());
  all += AddPieces(digest, 2, 4000);
  ASSERT_EQ(pool.jobs.size(), 1U);
  pool.jobs[0]();
  EXPECT_EQ(digest.Finish(), DigestOf(all));
}

}  // namespace
}  // namespace mainstay::rpc
