// Tests the write journal's format, and how its readers treat malformed entries and failed reads.
#include "store/mvcc/write_journal.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "base/common/coding.h"
#include "store/mvcc/key_history.h"
#include "store/mvcc/store.h"
#include "tests/unit/store/mvcc/probed_backend.h"

namespace mainstay::mvcc::write_journal {
namespace {

// The fields of a block whose only record has revision 5: the revision, the flags, the time, the
// changes, the proposer, the length of the user, the user, the length of the address, the address.
std::vector<std::string> BlockFields() {
  return {"\5", "\x37", "\x14", "\2", "\x09", "\1", "u", "\1", "a"};
}
constexpr WriteOrigin kOrigin{WriteCause::kTxn, 10, 9, "u", false, "a"};

std::string Joined(const std::vector<std::string>& fields) {
  std::string out;
  for (const std::string& field : fields) {
    out += field;
  }
  return out;
}

class WriteJournalTest : public testing::Test {
 protected:
  // Moves the collected records to the backend, and returns their batch.
  backend::WriteBatch Commit() {
    backend::WriteBatch batch;
    writer_.MoveTo(batch);
    EXPECT_TRUE(backend_.Write(batch, {}).ok());
    return batch;
  }
  // Returns the last revision of each block that JournalBlocks() selects.
  std::vector<uint64_t> BlockEnds(int64_t from, int64_t to) const {
    std::vector<uint64_t> out;
    for (const auto blocks = JournalBlocks(backend_, from, to); blocks->Valid(); blocks->Next()) {
      out.push_back(LoadBE64(blocks->key().data() + 1));
    }
    return out;
  }
  StatusOr<std::optional<JournalRecord>> Find(Revision version) {
    return FindJournalRecord(backend_, version, &buffer_);
  }

  ProbedBackend backend_;
  JournalWriter writer_;
  std::string buffer_;
};

TEST_F(WriteJournalTest, ARecordOmitsTheFieldsThatRepeatThoseBeforeIt) {
  writer_.Add({5, 2, kOrigin});
  writer_.Add({6, 1, kOrigin});
  const backend::WriteBatch batch = Commit();
  ASSERT_EQ(batch.count(), 1u);
  EXPECT_EQ(Hex(batch.at(0).key), Hex("j") + "0000000000000006");
  EXPECT_EQ(Hex(batch.at(0).value), Hex(Joined(BlockFields())) + "300001");
}

TEST_F(WriteJournalTest, ABlockEndsAtAGapOrAfter128Records) {
  for (int64_t revision = 1; revision <= 400; ++revision) {
    if (revision != 300) {
      writer_.Add({revision});
    }
  }
  Commit();
  EXPECT_TRUE(Commit().empty());
  EXPECT_EQ(BlockEnds(0, INT64_MAX), (std::vector<uint64_t>{128, 256, 299, 400}));
  EXPECT_EQ(BlockEnds(129, 129), std::vector<uint64_t>{256});
  EXPECT_EQ(Find({300, 0}).value(), std::nullopt);
}

TEST_F(WriteJournalTest, ANameIsNotMistakenForTheLongerOneBeforeIt) {
  const std::string longest(200, 'n');
  int64_t revision = 0;
  for (const size_t size : {126u, 127u, 128u}) {
    const std::string name = longest.substr(0, size);
    writer_.Add({++revision, 1, {.user = longest, .client_address = longest}});
    writer_.Add({++revision, 1, {.user = name, .client_address = name}});
    Commit();
    const WriteOrigin origin = Find({revision, 0}).value().value().origin;
    EXPECT_EQ(origin.user, name);
    EXPECT_EQ(origin.client_address, name);
  }
}

TEST_F(WriteJournalTest, AReaderStaysFailedAfterAnyOverlongNumber) {
  for (const size_t number : {0u, 2u, 3u, 4u, 5u, 7u}) {
    SCOPED_TRACE(number);
    std::vector<std::string> fields = BlockFields();
    fields[number] = std::string(kVarintMax, '\x80');
    const std::string block = Joined(fields) + "\x30\2\1";
    JournalReader reader(block);
    EXPECT_FALSE(reader.Next());
    EXPECT_FALSE(reader.SkipTo(5));
    EXPECT_FALSE(reader.Next());
    EXPECT_TRUE(absl::IsDataLoss(reader.status()));
  }
}

TEST_F(WriteJournalTest, ABlockWhoseRevisionsCouldOverflowIsMalformed) {
  // Each block below has 12 bytes, and so has fewer records than that.
  for (const uint64_t room : {0u, 11u, 12u}) {
    std::string block;
    AppendVarint(&block, INT64_MAX - room);
    block += "\x30\2\1";
    EXPECT_EQ(JournalReader(block).Next(), room == block.size()) << room;
  }
}

TEST_F(WriteJournalTest, ASearchBeyondTheLastRecordEndsWithoutAnError) {
  const std::string block = Joined(BlockFields());
  JournalReader reader(block);
  EXPECT_FALSE(reader.SkipTo(6));
  EXPECT_TRUE(reader.status().ok());
}

TEST_F(WriteJournalTest, AKeptRecordBelongsToOneVersionAndMustBeWellFormed) {
  EXPECT_EQ(Hex(KeptRecordKey({5, 300})), Hex("o") + "0000000000000005ac02");
  const std::string block = Joined(BlockFields());
  ASSERT_TRUE(backend_.PutLocalEntry(KeptRecordKey({5, 0}), block).ok());
  ASSERT_TRUE(backend_.PutLocalEntry(KeptRecordKey({5, 1}), block.substr(0, 4)).ok());
  ASSERT_TRUE(backend_.PutLocalEntry(KeptRecordKey({4, 0}), block).ok());
  EXPECT_TRUE(Find({5, 0}).value().value().origin == kOrigin);
  EXPECT_TRUE(absl::IsDataLoss(Find({5, 1}).status()));
  EXPECT_EQ(Find({5, 2}).value(), std::nullopt);
  EXPECT_EQ(Find({4, 0}).value(), std::nullopt) << "the record has another revision";
}

TEST_F(WriteJournalTest, AFailedReadIsNotMistakenForAMissingRecord) {
  const std::unique_ptr<Store> store = Store::Open(backend_, {}).value();
  const Status error = Unavailable("injected");
  backend_.on_read = [&](std::string_view key) { return key[0] == 'o' ? error : Status(); };
  EXPECT_EQ(Find({5, 0}).status(), error);
  backend_.on_read = [&](std::string_view key) { return key[0] == 'j' ? error : Status(); };
  EXPECT_EQ(Find({5, 0}).status(), error);
  EXPECT_EQ(store->View().FindTime(1).status(), error);
}

}  // namespace
}  // namespace mainstay::mvcc::write_journal
