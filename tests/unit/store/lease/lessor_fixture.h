// The fixture for lessor tests. It provides a Lessor, a time that the test advances, and an
// in-memory backend that receives the lease entries.
#pragma once

#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <vector>

#include "store/lease/lessor.h"
#include "tests/support/test_backend.h"

namespace mainstay::lease {

using std::chrono::milliseconds;
using std::chrono::seconds;

class LessorFixture : public testing::Test {
 protected:
  void TearDown() override { lessor_->CheckInvariants(); }
  ErrorOr<int64_t> Grant(int64_t id, int64_t ttl) {
    ErrorOr<int64_t> out = Error::kInternal;
    backend_.Write([&](backend::WriteBatch& batch) {
      out = lessor_->Grant(LeaseId(id), ttl, now_, batch, Index(++index_));
    });
    return out;
  }
  Error Revoke(int64_t id) {
    Error out = Error::kInternal;
    backend_.Write([&](backend::WriteBatch& batch) { out = lessor_->Revoke(LeaseId(id), batch); });
    return out;
  }
  void MustGrant(int64_t id, int64_t ttl) { ASSERT_TRUE(Grant(id, ttl).ok()); }
  void MustRevoke(int64_t id) { ASSERT_EQ(Revoke(id), Error::kOk); }
  void ApplyCheckpoint(int64_t id, int64_t remaining, bool persist = true) {
    backend_.Write([&](backend::WriteBatch& batch) {
      lessor_->ApplyCheckpoints({{LeaseId(id), remaining}}, persist, now_, batch, Index(++index_));
    });
  }
  // Returns the leases that have expired at now_.
  std::vector<LeaseId> Expired() {
    lessor_->QueueExpired(now_);
    std::vector<LeaseId> out;
    while (const std::optional<LeaseId> id = lessor_->NextExpired(now_)) {
      out.push_back(*id);
    }
    return out;
  }
  // Returns the remaining TTL of a lease in seconds.
  int64_t Remaining(int64_t id) {
    bool primary = false;
    return lessor_->GetTimeToLive(LeaseId(id), now_, &primary)->remaining_ttl_seconds;
  }
  // Simulates a restart by loading a new lessor from the backend.
  void Restart(LessorOptions options = {}) {
    registry_ = std::make_unique<MetricRegistry>();
    lessor_ = std::make_unique<Lessor>(options, *registry_);
    backend_.ForEach("lease", [&](std::string_view key, std::string_view value) {
      ASSERT_TRUE(lessor_->LoadEntry(key, value).ok());
    });
  }

  uint64_t index_ = 0;  // The Raft index of the last grant or checkpoint.
  Time now_ = seconds(1000);
  test::TestBackend backend_;
  std::unique_ptr<MetricRegistry> registry_ = std::make_unique<MetricRegistry>();
  std::unique_ptr<Lessor> lessor_ = std::make_unique<Lessor>(LessorOptions{}, *registry_);
};

}  // namespace mainstay::lease
