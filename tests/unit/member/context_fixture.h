// A test fixture with everything that a Context needs, for the tests of single components.
#pragma once

#include <gtest/gtest.h>

#include "member/context/context.h"
#include "tests/support/manual_executor.h"
#include "tests/support/silent_peers.h"

namespace mainstay::member {

template <class Transport = testing::SilentPeers>
class ContextFixture : public ::testing::Test {
 protected:
  // Acts as the timer thread until no Round can continue.
  void DrainMailbox() {
    while (mailbox_.Drain()) {
    }
  }

  Options options_;
  testing::FakeClock clock_;
  SeededRandom random_{1};
  MetricRegistry metrics_;
  testing::ManualPool pool_;
  Transport peers_;
  SharedState shared_;
  Mailbox mailbox_{shared_.timer};
  membership::Cluster cluster_{{}};
  Context context_{options_,      clock_, PosixFileSystem(), random_,  metrics_, pool_,
                   pool_,         peers_, shared_,           mailbox_, cluster_, MemberId(1),
                   "/nonexistent"};
};

}  // namespace mainstay::member
