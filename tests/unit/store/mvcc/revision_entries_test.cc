// Tests how the backend entry of a put or delete refers to its record in the value log.
#include <gtest/gtest.h>

#include <string>

#include "base/common/coding.h"
#include "base/common/crc32c.h"
#include "store/mvcc/entries.h"

namespace mainstay::mvcc::revision_entries {
namespace {

constexpr Record kPut{"key", "value", 2, 5, 3, LeaseId(7)};

std::string Encoded(const Record& fields) {
  std::string out(EncodedSize(fields), '\0');
  EncodeRecord(fields, out.data());
  return out;
}

// Returns true if the entry that is written for `fields` at revision 5 describes `record`.
bool Describes(const Record& fields, bool tombstone, const std::string& record) {
  backend::WriteBatch batch;
  uint64_t address = 0;
  AddRecord(batch, &address, {5, 0}, tombstone, fields, Encoded(fields));
  return RevisionEntryDescribes(batch.at(0).key, batch.at(0).value, record);
}

TEST(RevisionEntryTest, EntriesPointToConsecutiveRecords) {
  backend::WriteBatch batch;
  const std::string record = Encoded(kPut);
  uint64_t address = 100, expected = address;
  for (size_t i = 0; i < 2; ++i, expected += backend::kRecordHeaderBytes + record.size()) {
    AddRecord(batch, &address, {5, static_cast<int64_t>(i)}, /*tombstone=*/false, kPut, record);
    const backend::RecordRef ref = RecordOfRevisionEntry(batch.at(i).value).value();
    EXPECT_EQ(ref.address, expected);
    EXPECT_EQ(ref.bytes, record.size());
    EXPECT_EQ(ref.crc, Crc32c(record));
  }
  EXPECT_EQ(address, expected);
}

TEST(RevisionEntryTest, AMalformedEntryHasNoRecord) {
  const std::string value = "shorter than its last byte says";
  EXPECT_EQ(CommonPartOfRevisionEntry(value), "");
  EXPECT_FALSE(RecordOfRevisionEntry(value));
  EXPECT_FALSE(RevisionEntryDescribes(RevisionEntryKey({5, 0}, false), value, ""));
}

TEST(RevisionEntryTest, APutDescribesOnlyARecordWithTheSameFields) {
  EXPECT_TRUE(Describes(kPut, /*tombstone=*/false, Encoded(kPut)));
  EXPECT_FALSE(Describes(kPut, /*tombstone=*/false, Encoded(kPut) + "\xFF"));
  void (*const changes[])(Record&) = {
      [](Record& r) { r.key = "other"; },  [](Record& r) { ++r.create_revision; },
      [](Record& r) { ++r.mod_revision; }, [](Record& r) { ++r.version; },
      [](Record& r) { r.lease = {}; },     [](Record& r) { r = {.key = r.key}; }};
  for (const auto change : changes) {
    Record other = kPut;
    change(other);
    EXPECT_FALSE(Describes(kPut, /*tombstone=*/false, Encoded(other))) << Hex(Encoded(other));
  }
}

TEST(RevisionEntryTest, ATombstoneDescribesABareKeyAndAPlaceholderNothing) {
  constexpr Record kBareKey{.key = "key"};
  EXPECT_TRUE(Describes(kBareKey, /*tombstone=*/true, Encoded(kBareKey)));
  EXPECT_FALSE(Describes(kBareKey, /*tombstone=*/true, Encoded(kPut)));
  EXPECT_TRUE(Describes({}, /*tombstone=*/false, ""));
}

TEST(RemovalEntryTest, TheKeyHoldsTheSequenceNumberInBigEndian) {
  EXPECT_EQ(Hex(RemovalEntryKey(0x102)), Hex("x") + "0000000000000102");
}

}  // namespace
}  // namespace mainstay::mvcc::revision_entries
