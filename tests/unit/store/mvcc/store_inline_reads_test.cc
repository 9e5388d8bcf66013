// Tests which reads the store serves on an event loop, where it must neither scan nor wait.
#include <gtest/gtest.h>

#include "tests/unit/store/mvcc/store_fixture.h"

namespace mainstay::mvcc {
namespace {

TEST_F(StoreTest, AnEventLoopServesOnlyReadsThatNeedNeitherAScanNorTheDisk) {
  for (int i = 100; i < 165; ++i) {
    Put("k" + std::to_string(i), "v");
  }
  const auto is_inline = [&](const RangeRequest& request) {
    return store_->View().CanServeFromMemory(request);
  };
  EXPECT_TRUE(is_inline({.key = "k", .range_end = "k164"}));
  EXPECT_FALSE(is_inline({.key = "k", .range_end = "l"}));
  EXPECT_FALSE(is_inline({.key = "k", .range_end = std::string_view("\0", 1)}));
  EXPECT_TRUE(is_inline({.key = "k", .range_end = "l", .limit = 64}));
  EXPECT_FALSE(is_inline({.key = "k", .range_end = "l", .limit = 65}));
  EXPECT_TRUE(is_inline({.key = "k", .range_end = "l", .count_only = true}));
  EXPECT_FALSE(is_inline({.key = "k", .range_end = "l", .revision = 5, .count_only = true}));
  EXPECT_TRUE(is_inline({.key = "k100", .revision = 5, .count_only = true}));
  EXPECT_TRUE(is_inline({.key = "k100", .revision = 5}));
  EXPECT_FALSE(is_inline({.key = "k", .range_end = "k101", .revision = 5}));
  EXPECT_TRUE(is_inline({.key = "k", .range_end = "l", .revision = 1000})) << "it only fails";
  EXPECT_FALSE(is_inline({.key = "k", .range_end = "k101", .sort_target = SortTarget::kMod}));
  EXPECT_FALSE(is_inline({.key = "k", .range_end = "k101", .min_mod_revision = 1}));

  Reopen();  // The cache is now empty.
  EXPECT_FALSE(is_inline({.key = "k100"}));
  EXPECT_FALSE(is_inline({.key = "k", .range_end = "k101"}));
  EXPECT_TRUE(is_inline({.key = "k100", .keys_only = true}));
  EXPECT_TRUE(is_inline({.key = "k", .range_end = "k101", .keys_only = true}));
  EXPECT_TRUE(is_inline({.key = "missing"}));
}

TEST_F(StoreTest, APointReadServesOnlyAPlainKeyAtAReadableRevision) {
  const int64_t first = Put("k", "1");
  Put("k", "2");
  const ReadView view = store_->View();
  EXPECT_EQ(view.TryPointRead({.key = "k"}).value().kvs.at(0).view(), view.Get("k", 3)->view());
  EXPECT_EQ(view.TryPointRead({.key = "k", .revision = first - 1}).value().count, 0);
  EXPECT_EQ(view.TryPointRead({.key = "missing"}).value().revision, 3);
  EXPECT_FALSE(view.TryPointRead({.key = "k", .range_end = "l"}));
  EXPECT_FALSE(view.TryPointRead({.key = "k", .revision = 4}));
  EXPECT_FALSE(view.TryPointRead({.key = "k", .keys_only = true}));
  EXPECT_FALSE(view.TryPointRead({.key = "k", .count_only = true}));
  EXPECT_FALSE(view.TryPointRead({.key = "k", .max_mod_revision = first}));
}

TEST_F(StoreTest, RangeOverManyDeletedKeysIsNotServedInline) {
  for (int i = 0; i < 1000; ++i) {
    Put("k" + std::to_string(i), "v");
  }
  Put("a", "1");
  const int64_t before = Put("z", "2");
  Delete("k", "l");
  EXPECT_TRUE(store_->View().CanServeFromMemory({.key = "a", .range_end = "b"}));
  EXPECT_FALSE(store_->View().CanServeFromMemory({.key = "k", .range_end = "l"}));
  EXPECT_EQ(Keys({.key = "a", .range_end = "zz"}), "a=1 z=2 ");
  EXPECT_EQ(Keys({.key = "a", .range_end = "k1", .revision = before}), "a=1 k0=v ");
}

TEST_F(StoreTest, LongKeysCountTowardTheInlineReadLimit) {
  Put(std::string(600'000, 'a'), "");
  Put(std::string(600'000, 'b'), "");
  RangeRequest keys{.key = "a", .range_end = "c"};
  keys.keys_only = true;
  EXPECT_FALSE(store_->View().CanServeFromMemory(keys));
  TxnRequest txn;
  txn.success.push_back({keys});
  const ErrorOr<TxnResult> result = store_->Txn(txn, context_);
  EXPECT_NE(std::get<RangeResult>(result->responses[0].result).deferred, nullptr);
}

TEST_F(StoreTest, AnEventLoopStepsOverAtMost256DeletedKeys) {
  PutMany(257);
  Delete("k", "l");
  EXPECT_TRUE(store_->View().CanServeFromMemory({.key = "k1001", .range_end = "l"}));
  EXPECT_FALSE(store_->View().CanServeFromMemory({.key = "k1000", .range_end = "l"}));
}

TEST_F(StoreTest, AnEventLoopCopiesAtMost256KiBOfKeys) {
  const RangeRequest keys{.key = "a", .range_end = "c", .keys_only = true};
  Put(std::string(256 << 10, 'a'), "");
  EXPECT_TRUE(store_->View().CanServeFromMemory(keys));
  Put("b", "");
  EXPECT_FALSE(store_->View().CanServeFromMemory(keys));
}

TEST_F(StoreTest, APointReadTakesUpTo32KiBFromThePageCacheAndCachesWhatIsReadTwice) {
  const std::string value((32 << 10) - 13, 'v');
  Put("a", value);
  Put("b", value + "v");
  ASSERT_EQ(store_->View().LiveVersion("a")->bytes, 32u << 10);
  options_.record_cache_bytes = 16 << 20;
  Reopen();
  const ReadView view = store_->View();
  EXPECT_FALSE(view.TryPointRead({.key = "a"}));
  meter_.has_page_cache = true;
  EXPECT_FALSE(view.TryPointRead({.key = "b"}));
  for (const bool is_cached : {false, true}) {
    const RangeResult result = view.TryPointRead({.key = "a"}).value();
    EXPECT_EQ(result.count, 1);
    EXPECT_TRUE(result.kvs.at(0).view().ends_with(value));
    EXPECT_EQ(view.CanServeFromMemory({.key = "a"}), is_cached);
  }
}

}  // namespace
}  // namespace mainstay::mvcc
