// Tests that watch responses are encoded exactly as by the protobuf library, and that large
// responses are split into fragments by etcd's greedy rule.
#include "store/watch/response.h"

#include <gtest/gtest.h>

#include "tests/unit/store/watch/harness.h"

namespace mainstay::watch {
namespace {

TEST(ResponseTest, HeadEqualsProtobuf) {
  const uint64_t seed = SystemRandom().Next64();
  SCOPED_TRACE(testing::Message() << "seed " << seed);
  SeededRandom random(seed);
  const auto number = [&] {
    return random.Below(3) == 0 ? 0 : random.Next64() >> random.Below(64);
  };
  BufferArena arena(256);
  for (int i = 0; i < 2000; ++i) {
    const std::string reason(random.Below(300), 'r');
    const ResponseHead head{.header = {ClusterId(number()), MemberId(number()),
                                       static_cast<int64_t>(number()), number()},
                            .watch_id = static_cast<int64_t>(number()),
                            .created = random.Below(2) == 0,
                            .canceled = random.Below(2) == 0,
                            .compact_revision = static_cast<int64_t>(number()),
                            .cancel_reason = reason,
                            .fragment = random.Below(2) == 0};
    WatchResponse want;
    want.mutable_header()->set_cluster_id(head.header.cluster_id.value());
    want.mutable_header()->set_member_id(head.header.member_id.value());
    want.mutable_header()->set_revision(head.header.revision);
    want.mutable_header()->set_raft_term(head.header.raft_term);
    want.set_watch_id(head.watch_id);
    want.set_created(head.created);
    want.set_canceled(head.canceled);
    want.set_compact_revision(head.compact_revision);
    want.set_cancel_reason(reason);
    want.set_fragment(head.fragment);
    const Buffer got = EncodeHead(head, &arena);
    ASSERT_EQ(got.view(), want.SerializeAsString());
    ASSERT_EQ(HeadSize(head), got.size());
  }
}

// Splits `whole` by etcd's rule, using the protobuf library's sizes. Returns the number of events
// in each fragment.
std::vector<size_t> NaiveFragments(const WatchResponse& whole, size_t limit) {
  std::vector<size_t> out;
  if (whole.ByteSizeLong() < limit || whole.events_size() < 2) {
    return {static_cast<size_t>(whole.events_size())};
  }
  int next = 0;
  while (next < whole.events_size()) {
    WatchResponse part = whole;
    part.clear_events();
    part.set_fragment(true);
    while (next < whole.events_size()) {
      *part.add_events() = whole.events(next);
      if (part.events_size() > 1 && part.ByteSizeLong() >= limit) {
        part.mutable_events()->RemoveLast();
        break;
      }
      ++next;
    }
    out.push_back(static_cast<size_t>(part.events_size()));
  }
  return out;
}

TEST(ResponseTest, FragmentsFollowTheGreedyRule) {
  const uint64_t seed = SystemRandom().Next64();
  SCOPED_TRACE(testing::Message() << "seed " << seed);
  SeededRandom random(seed);
  BufferArena arena;
  EventEncoder encoder;
  for (int round = 0; round < 300; ++round) {
    FakeStore store;
    std::vector<Op> ops;
    for (uint64_t i = 0, n = 1 + random.Below(20); i < n; ++i) {
      ops.push_back(
          {"k" + std::to_string(i), std::string(random.Below(1 << random.Below(14)), 'v')});
    }
    const LoggedBatch batch(*store.Write(ops));
    std::vector<EventRef> refs;
    for (uint32_t i = 0; i < ops.size(); ++i) {
      refs.push_back({&batch, i});
    }
    const ResponseHead head{.header = {ClusterId(1), MemberId(2), 3, 4}, .watch_id = 9};
    WatchResponse whole;
    EventMessages(head, true, 0, &encoder, &arena)
        .Build(refs, [&](BufferChain body, size_t events) {
          EXPECT_EQ(events, refs.size());
          ASSERT_TRUE(whole.ParseFromString(body.ToString()));
        });
    const size_t limit = 1 + random.Below(whole.ByteSizeLong() + 100);
    std::vector<size_t> fragments;
    WatchResponse joined;
    EventMessages(head, true, limit, &encoder, &arena)
        .Build(refs, [&](BufferChain body, size_t events) {
          WatchResponse part;
          ASSERT_TRUE(part.ParseFromString(body.ToString()));
          EXPECT_EQ(part.SerializeAsString(), body.ToString());
          fragments.push_back(events);
          joined.MergeFrom(part);
          EXPECT_EQ(part.fragment(), joined.events_size() < whole.events_size());
        });
    ASSERT_EQ(fragments, NaiveFragments(whole, limit)) << "limit " << limit;
    joined.set_fragment(false);
    ASSERT_EQ(joined.SerializeAsString(), whole.SerializeAsString());
    encoder.Clear();
  }
}

TEST(ResponseTest, TheSameEventsAreEncodedOnce) {
  FakeStore store;
  store.Write({{"a", "1"}, {"b", std::string(10'000, 'v')}});
  const LoggedBatch batch(*store.Write({{"a", "2"}, {"b", std::string(20'000, 'w')}, {"c", "3"}}));
  const std::vector<EventRef> all = {{&batch, 0}, {&batch, 1}, {&batch, 2}};
  const std::vector<EventRef> some = {{&batch, 0}, {&batch, 2}};
  EventEncoder encoder;
  const auto first_byte = [&](const std::vector<EventRef>& events, bool with_prev_kv) {
    return encoder.Encode(events, with_prev_kv).begin()->data();
  };
  const char* const plain = first_byte(all, false);
  const char* const with_prev_kv = first_byte(all, true);
  EXPECT_NE(plain, with_prev_kv);
  EXPECT_NE(first_byte(some, false), plain);
  EXPECT_EQ(first_byte(all, false), plain);
  EXPECT_EQ(first_byte(all, true), with_prev_kv);
  EXPECT_EQ(encoder.Encode(all, true).ToString(), EncodeEvents(all, true).ToString());
  size_t size = 0;
  for (const EventRef& ref : all) {
    size += EncodedSize(*ref, true);
  }
  EXPECT_EQ(encoder.Encode(all, true).size(), size);
}

}  // namespace
}  // namespace mainstay::watch
