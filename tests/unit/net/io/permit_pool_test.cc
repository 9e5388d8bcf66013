// Tests the order in which a PermitPool grants permits, and that no permit waits forever.
#include "net/io/permit_pool.h"

#include <gtest/gtest.h>

#include <list>
#include <map>
#include <string>

namespace mainstay::net {
namespace {

class PermitPoolTest : public ::testing::Test {
 protected:
  // Asks for a permit on `connection`, and returns true if it did not have to wait.
  bool Ask(char connection, size_t bytes) {
    return permits
        .emplace_back(pool, bytes, counts[connection],
                      [this, connection] { granted += connection; })
        .immediate();
  }

  bool full = false;
  PermitPool pool{100, [this](int futile_seconds) { return full && futile_seconds == 0; }};
  std::string granted;  // The connections of the permits that were granted after a wait.
  std::map<char, size_t> counts;
  std::list<Permit> permits;
};

TEST_F(PermitPoolTest, OversizedPermitsGoOneAtATimeAndConnectionsTakeTurns) {
  EXPECT_TRUE(Ask('a', 500));
  for (const char connection : {'a', 'a', 'b'}) {
    EXPECT_FALSE(Ask(connection, 500));
  }
  permits.pop_front();
  EXPECT_EQ(granted, "b");
  permits.pop_front();  // This one gives up waiting.
  EXPECT_EQ(granted, "b");
  permits.pop_back();
  EXPECT_EQ(granted, "ba");
  EXPECT_EQ(pool.waiting(), 0U);
}

TEST_F(PermitPoolTest, QuietConnectionPassesAFlood) {
  EXPECT_TRUE(Ask('a', 70));
  EXPECT_FALSE(Ask('a', 20));
  EXPECT_TRUE(Ask('b', 20));
  EXPECT_FALSE(Ask('c', 20));
}

TEST_F(PermitPoolTest, WaitsForMemoryOnlyWhileThatHelps) {
  full = true;
  EXPECT_FALSE(Ask('a', 1));
  pool.Tick(MonoTime());
  pool.Tick(MonoTime() + std::chrono::milliseconds(999));
  EXPECT_EQ(granted, "");
  pool.Tick(MonoTime() + std::chrono::seconds(1));
  EXPECT_EQ(granted, "a");
  full = false;
  EXPECT_TRUE(Ask('b', 1));
  full = true;
  EXPECT_FALSE(Ask('c', 1));
  full = false;
  pool.Poll();
  EXPECT_EQ(granted, "ac");
}

}  // namespace
}  // namespace mainstay::net
