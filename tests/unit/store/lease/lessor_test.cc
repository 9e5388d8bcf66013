// Tests the replicated part of the lessor: grants, revocations, and the lease
// entries in the backend. These must follow etcd's rules and must not depend on the clock.
#include "store/lease/lessor.h"

#include <gmock/gmock.h>

#include <cstdint>

#include "base/common/coding.h"
#include "base/env/random.h"
#include "tests/unit/store/lease/lessor_fixture.h"

namespace mainstay::lease {
namespace {

using testing::ElementsAre;

class LessorTest : public LessorFixture {};

std::string LeaseKey(int64_t id) {
  std::string out;
  AppendBE64(&out, static_cast<uint64_t>(id));
  return out;
}

TEST(MinTtlTest, OneAndAHalfElectionTimeoutsRoundedUp) {
  EXPECT_EQ(MinTtlSeconds(10, milliseconds(100)), 2);
  EXPECT_EQ(MinTtlSeconds(10, milliseconds(500)), 8);
  EXPECT_EQ(MinTtlSeconds(5, milliseconds(100)), 1) << "7 ticks: the halving is in integers";
  EXPECT_EQ(MinTtlSeconds(2, milliseconds(1000)), 3);
}

TEST_F(LessorTest, GrantRules) {
  EXPECT_EQ(*Grant(7, 60), 60);
  EXPECT_EQ(Grant(7, 60).error(), Error::kLeaseExist);
  EXPECT_EQ(Grant(7, kTtlMaxSeconds + 1).error(), Error::kLeaseTtlTooLarge)
      << "the TTL is checked before the ID";
  EXPECT_EQ(*Grant(8, kTtlMaxSeconds), kTtlMaxSeconds);
  EXPECT_EQ(*Grant(9, 1), 2);
  EXPECT_EQ(*Grant(10, 0), 2);
  EXPECT_EQ(*Grant(11, -5), 2);
  EXPECT_EQ(lessor_->EffectiveTtl(-5), 2);
}

TEST_F(LessorTest, EntryMatchesEtcdsEncoding) {
  MustGrant(300, 60);
  EXPECT_EQ(backend_.Get("lease", LeaseKey(300)), std::string("\x08\xAC\x02\x10\x3C", 5));
  ApplyCheckpoint(300, 17);
  EXPECT_EQ(backend_.Get("lease", LeaseKey(300)), std::string("\x08\xAC\x02\x10\x3C\x18\x11", 7));
  ApplyCheckpoint(300, 9, /*persist=*/false);
  EXPECT_EQ(backend_.Get("lease", LeaseKey(300)), std::string("\x08\xAC\x02\x10\x3C\x18\x11", 7));
  MustRevoke(300);
  EXPECT_EQ(backend_.Get("lease", LeaseKey(300)), std::nullopt);
}

TEST_F(LessorTest, AdoptReplacesTheLeasesWithThoseOfASnapshot) {
  MustGrant(1, 60);
  lessor_->Promote(Term(3), seconds(0), now_);
  Lessor loaded({}, *registry_);
  backend_.ForEach("lease", [&](std::string_view key, std::string_view value) {
    ASSERT_TRUE(loaded.LoadEntry(key, value).ok());
  });
  // `loaded` stands for the leases of a snapshot. Lease 2 is not among them, so Adopt() must drop
  // it.
  MustGrant(2, 60);
  lessor_->Adopt(loaded);
  EXPECT_THAT(lessor_->Leases(), ElementsAre(LeaseId(1)));
  EXPECT_EQ(lessor_->primary_term(), std::nullopt);
  now_ += seconds(100);
  EXPECT_TRUE(Expired().empty()) << "no deadline is left over";
}

// Negative lease IDs must work like positive ones, including after a restart (etcd-io/etcd#12535).
TEST_F(LessorTest, NegativeIdsSurviveARestart) {
  ASSERT_TRUE(Grant(-1, 60).ok());
  ASSERT_TRUE(Grant(INT64_MIN, 60).ok());
  EXPECT_EQ(Grant(-1, 60).error(), Error::kLeaseExist);
  Restart();
  EXPECT_TRUE(lessor_->Exists(LeaseId(-1)));
  EXPECT_TRUE(lessor_->Exists(LeaseId(INT64_MIN)));
  EXPECT_THAT(lessor_->Leases(), ElementsAre(LeaseId(INT64_MIN), LeaseId(-1)));
  lessor_->Promote(Term(1), seconds(1), now_);
  now_ += seconds(62);
  EXPECT_THAT(Expired(), testing::UnorderedElementsAre(LeaseId(INT64_MIN), LeaseId(-1)));
  EXPECT_EQ(Revoke(-1), Error::kOk);
  EXPECT_EQ(Revoke(-1), Error::kLeaseNotFound);
}

TEST_F(LessorTest, LoadRaisesShortTtls) {
  MustGrant(5, 3);
  Restart({.min_ttl_seconds = 8});
  bool primary = true;
  const auto got = lessor_->GetTimeToLive(LeaseId(5), now_, &primary);
  EXPECT_EQ(got->granted_ttl_seconds, 8);
  EXPECT_FALSE(primary);
  EXPECT_EQ(got->remaining_ttl_seconds, 0);
}

TEST_F(LessorTest, MalformedEntriesAreRejected) {
  EXPECT_FALSE(lessor_->LoadEntry(LeaseKey(1), "\x08").ok());
  EXPECT_FALSE(lessor_->LoadEntry(LeaseKey(1), "\x08\x02\x10\x3C").ok())
      << "the key names another lease";
  EXPECT_FALSE(lessor_->LoadEntry("short", "\x08\x01\x10\x3C").ok());
  EXPECT_FALSE(lessor_->LoadEntry(LeaseKey(0), "\x10\x3C").ok());
}

TEST_F(LessorTest, TimeToLiveOfUnknownLease) {
  bool primary = true;
  EXPECT_FALSE(lessor_->GetTimeToLive(LeaseId(1), now_, &primary).has_value());
}

// Every member must store identical lease data, whatever its clock shows and whether or not it is
// the leader (invariant I1 in lessor.h).
TEST_F(LessorTest, EntriesDoNotDependOnTheClock) {
  const uint64_t seed = SystemRandom().Next64();
  SCOPED_TRACE(testing::Message() << "seed " << seed);
  MetricRegistry registry;
  Lessor other({}, registry);
  test::TestBackend other_backend;
  other.Promote(Term(3), seconds(1), now_);
  SeededRandom random(seed);
  for (int i = 0; i < 3000; ++i) {
    now_ += milliseconds(random.Below(2000));
    const auto id = static_cast<int64_t>(1 + random.Below(50));
    switch (random.Below(3)) {
      case 0: {
        const auto mine = Grant(id, static_cast<int64_t>(random.Below(100)));
        other_backend.Write([&](backend::WriteBatch& batch) {
          const auto theirs = other.Grant(LeaseId(id), mine.ok() ? *mine : 1, now_ * 2, batch);
          EXPECT_EQ(mine.error(), theirs.error());
        });
        break;
      }
      case 1: {
        const auto mine = Revoke(id);
        other_backend.Write(
            [&](backend::WriteBatch& batch) { EXPECT_EQ(other.Revoke(LeaseId(id), batch), mine); });
        break;
      }
      default:
        other.Renew(LeaseId(id), now_);
        other.QueueExpired(now_);
    }
  }
  std::vector<std::string> mine, theirs;
  const auto list = [](std::vector<std::string>* out) {
    return [out](std::string_view key, std::string_view value) {
      out->push_back(Hex(key) + "=" + Hex(value));
    };
  };
  backend_.ForEach("lease", list(&mine));
  other_backend.ForEach("lease", list(&theirs));
  EXPECT_EQ(mine, theirs);
  EXPECT_FALSE(mine.empty());
}

}  // namespace
}  // namespace mainstay::lease
