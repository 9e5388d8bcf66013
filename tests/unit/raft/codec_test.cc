// Tests that Raft entries and messages are encoded exactly like etcd's raftpb, and that damaged
// input is decoded safely. The expected bytes come from files written by etcd 3.4.23 and 3.7.1.
#include "raft/codec.h"

#include <gtest/gtest.h>

#include "base/common/coding.h"
#include "base/common/limits.h"

namespace mainstay::raft {
namespace {

std::string FromHex(std::string_view hex) {
  return *Unhex(hex);
}
Buffer Bytes(std::string_view hex) {
  return Buffer::Copy(FromHex(hex));
}

template <class T, class Append>
std::string HexOf(const T& value, Append append) {
  std::string out;
  append(&out, value);
  return Hex(out);
}

TEST(EntryCodecTest, WritesTheBytesOfEtcd37) {
  // These bytes come from an etcd 3.7.1 WAL: the empty entry of a new leader, and a put of a=b.
  const Entry empty{.term = Term(2), .index = Index(2)};
  EXPECT_EQ(HexOf(empty, AppendEntry), "10021802");
  const std::string put = FromHex("22060a0161120162a2060b0883bee7ed99c6a8a38701");
  const Entry entry{.term = Term(2), .index = Index(5), .data = Buffer::Copy(put)};
  EXPECT_EQ(HexOf(entry, AppendEntry),
            "100218052216"
            "22060a0161120162a2060b0883bee7ed99c6a8a38701");
  EXPECT_EQ(EntrySize(entry), 28u);
  EXPECT_EQ(EncodeEntry(entry).view(), FromHex("100218052216").append(put));
}

TEST(EntryCodecTest, ReadsTheOlderFormThatWritesZeros) {
  const StatusOr<Entry> entry = DecodeEntry(Bytes("0800100118022200"));
  ASSERT_TRUE(entry.ok());
  EXPECT_EQ(*entry, (Entry{.term = Term(1), .index = Index(2)}));
}

TEST(EntryCodecTest, PayloadIsASliceOfTheInput) {
  const Buffer bytes = Bytes("10021805220161");
  const StatusOr<Entry> entry = DecodeEntry(bytes);
  ASSERT_TRUE(entry.ok());
  EXPECT_EQ(entry->data.view(), "a");
  EXPECT_EQ(entry->data.data(), bytes.data() + 6);
}

TEST(HardStateCodecTest, WritesAllFieldsAsEtcd37Does) {
  EXPECT_EQ(HexOf(HardState{.term = Term(1), .commit = Index(1)}, AppendHardState), "080110001801");
  const HardState voted{.term = Term(2), .vote = MemberId(0x8ff9c7e5ccbfbfc6), .commit = Index(3)};
  std::string bytes;
  AppendHardState(&bytes, voted);
  const StatusOr<HardState> back = DecodeHardState(bytes);
  ASSERT_TRUE(back.ok());
  EXPECT_EQ(*back, voted);
}

TEST(ConfChangeCodecTest, WritesTheBytesOfEtcd37) {
  // The first change is like those that bootstrap a cluster. etcd omits its zero ID but writes its
  // zero type. The second change has an ID and type 3 (add learner).
  const ConfChange first{.node_id = MemberId(0x66), .context = Buffer::Static("{}")};
  EXPECT_EQ(HexOf(first, AppendConfChange), "1000186622027b7d");
  const ConfChange learner{
      .id = 4, .type = ConfChangeType::kAddLearnerNode, .node_id = MemberId(0x66)};
  EXPECT_EQ(HexOf(learner, AppendConfChange), "080410031866");
  const StatusOr<ConfChange> back = DecodeConfChange(EncodeConfChange(first));
  ASSERT_TRUE(back.ok());
  EXPECT_EQ(*back, first);
}

TEST(ConfChangeCodecTest, RejectsJointConsensus) {
  EXPECT_TRUE(DecodeChangeOf({.type = EntryType::kConfChange}).ok());
  EXPECT_FALSE(DecodeChangeOf({.type = EntryType::kConfChangeV2}).ok());
  EXPECT_FALSE(DecodeConfState(FromHex("08011801")).ok());
}

TEST(ConfStateCodecTest, RoundTripsAndReadsPackedLists) {
  const ConfState state{.voters = {MemberId(1), MemberId(300)}, .learners = {MemberId(4)}};
  EXPECT_EQ(HexOf(state, AppendConfState), "080108ac021004");
  const StatusOr<ConfState> back = DecodeConfState(FromHex("080108ac021004"));
  ASSERT_TRUE(back.ok());
  EXPECT_EQ(*back, state);
  const StatusOr<ConfState> packed = DecodeConfState(FromHex("0a0301ac021004"));
  ASSERT_TRUE(packed.ok());
  EXPECT_EQ(*packed, state);
  EXPECT_FALSE(DecodeConfState(FromHex("0a0201ac")).ok());
}

Message FullMessage() {
  Message message;
  message.type = MessageType::kApp;
  message.to = MemberId(~0ull);
  message.from = MemberId(2);
  message.term = Term(3);
  message.log_term = Term(300);
  message.index = Index(5);
  message.entries = {{.term = Term(3), .index = Index(6), .data = Buffer::Static("x")},
                     {.term = Term(3), .index = Index(7), .type = EntryType::kConfChange}};
  message.commit = Index(4);
  message.snapshot = Snapshot{
      .meta = {.conf_state = {.voters = {MemberId(1)}}, .index = Index(9), .term = Term(2)},
      .data = Buffer::Static("snap")};
  message.reject = true;
  message.reject_hint = Index(8);
  message.context = Buffer::Static("ctx");
  message.directory = {7, Standing::kPlaced};
  message.to_directory = 9;
  return message;
}

TEST(MessageCodecTest, RoundTripsEveryField) {
  std::string bytes;
  AppendMessage(&bytes, FullMessage());
  EXPECT_EQ(Hex(bytes),
            "0803"                                  // type
            "10ffffffffffffffffff01"                // to
            "1802"                                  // from
            "2003"                                  // term
            "28ac02"                                // logTerm
            "3005"                                  // index
            "3a0710031806220178"                    // entries
            "3a06080110031807"                      // entries
            "4004"                                  // commit
            "4a100a04736e617012080a02080110091802"  // snapshot
            "5001"                                  // reject
            "5808"                                  // rejectHint
            "6203637478"                            // context
            "a00607a80602b00609");                  // Mainstay's fields 100 to 102
  const StatusOr<Message> back = DecodeMessage(Buffer::Copy(bytes));
  ASSERT_TRUE(back.ok());
  EXPECT_EQ(*back, FullMessage());
}

TEST(MessageCodecTest, LargePayloadsAreSharedAndSmallOnesCopied) {
  Message message = FullMessage();
  const Buffer big = Buffer::Copy(std::string(kReferenceBytesMin, 'b'));
  message.entries[0].data = big;
  const BufferChain chain = EncodeMessage(message);
  ASSERT_EQ(chain.part_count(), 3u);
  EXPECT_EQ((chain.begin() + 1)->data(), big.data());
  std::string flat;
  AppendMessage(&flat, message);
  EXPECT_EQ(chain.ToString(), flat);
  EXPECT_EQ(*DecodeMessage(chain.Flatten()), message);
}

TEST(MessageCodecTest, SkipsUnknownFieldsAndRejectsUnknownTypes) {
  // Fields 13 and 14 are only used inside an etcd process, and are skipped.
  EXPECT_TRUE(DecodeMessage(Bytes("0803680172026869")).ok());
  // Message type 19 is rejected. etcd uses it only inside a process, and never sends it to a peer.
  EXPECT_FALSE(DecodeMessage(Bytes("0813")).ok());
  // A known field with the wrong wire type is skipped like an unknown field.
  EXPECT_EQ(DecodeMessage(Bytes("08030a0104"))->type, MessageType::kApp);
  EXPECT_FALSE(DecodeEntry(Bytes("0803")).ok());  // Entry type 3 does not exist.
}

TEST(MessageCodecTest, DamagedBytesAreDecodedSafely) {
  std::string bytes;
  AppendMessage(&bytes, FullMessage());
  for (size_t cut = 0; cut < bytes.size(); ++cut) {
    const StatusOr<Message> decoded = DecodeMessage(Buffer::Copy({bytes.data(), cut}));
    EXPECT_TRUE(!decoded.ok() || *decoded != FullMessage());
  }
  for (size_t position = 0; position < bytes.size(); ++position) {
    for (int value = 0; value < 256; ++value) {
      std::string damaged = bytes;
      damaged[position] = static_cast<char>(value);
      const StatusOr<Message> decoded = DecodeMessage(Buffer::Copy(damaged));
      if (decoded.ok()) {
        // A message that decodes must survive another round trip unchanged.
        std::string again;
        AppendMessage(&again, *decoded);
        EXPECT_EQ(*DecodeMessage(Buffer::Copy(again)), *decoded);
      } else {
        EXPECT_EQ(decoded.status().code(), absl::StatusCode::kDataLoss);
      }
    }
  }
}

TEST(SnapshotCodecTest, RoundTrips) {
  std::string bytes;
  AppendSnapshot(&bytes, *FullMessage().snapshot);
  const StatusOr<Snapshot> back = DecodeSnapshot(Buffer::Copy(bytes));
  ASSERT_TRUE(back.ok());
  EXPECT_EQ(*back, *FullMessage().snapshot);
  std::string meta;
  AppendSnapshotMeta(&meta, back->meta);
  EXPECT_EQ(*DecodeSnapshotMeta(meta), back->meta);
}

TEST(MessageCodecTest, ListsAreLimited) {
  std::string entries;
  for (size_t i = 0; i <= kDecodedEntriesMax; ++i) {
    entries.append("\x3a\x00", 2);
  }
  EXPECT_FALSE(DecodeMessage(Buffer::Copy(entries)).ok());
  EXPECT_TRUE(DecodeConfState(std::string(2 * kDecodedMembersMax, '\x08')).ok());
  EXPECT_FALSE(DecodeConfState(std::string(2 * kDecodedMembersMax + 2, '\x08')).ok());
}

TEST(MessageCodecTest, TheIndexOfTheSendersConfigurationArrives) {
  Message message = FullMessage();
  message.directory.as_of = Index(300);
  message.checked_at = Index(301);
  std::string bytes;
  AppendMessage(&bytes, message);
  EXPECT_EQ(DecodeMessage(Buffer::Copy(bytes)).value(), message);
}

TEST(EntryCodecTest, AppendingKeepsTheEarlierBytes) {
  std::string bytes = "abc";
  AppendEntry(&bytes, {.term = Term(2), .index = Index(2)});
  EXPECT_EQ(Hex(bytes), "61626310021802");
}

TEST(ConfChangeCodecTest, RejectsTruncatedInputAndUnknownTypes) {
  for (const char* hex : {"10", "1004", "10ffffffffffffffffff01"}) {
    EXPECT_FALSE(DecodeConfChange(Bytes(hex)).ok()) << hex;
  }
}

TEST(MessageCodecTest, PlacesExtensionsAndEnvelopesArrive) {
  Message message = FullMessage();
  message.snapshot->meta.conf_state.places.members[MemberId(1)] = {7, /*reserved=*/true};
  message.extension = Buffer::Static("extension");
  message.channel = 3;
  message.payload = Buffer::Static("payload");
  EXPECT_EQ(DecodeMessage(EncodeMessage(message).Flatten()).value(), message);
}

TEST(MessageCodecTest, PlacesMustBeValidAndFollowASnapshot) {
  const auto decodes = [](std::string_view head, std::string_view places) {
    std::string bytes = FromHex(head);
    AppendBytesField(&bytes, 103, places);
    return DecodeMessage(Buffer::Copy(bytes)).ok();
  };
  EXPECT_TRUE(decodes("4a00", R"({"places":[]})"));
  EXPECT_FALSE(decodes("4a00", "{}"));
  EXPECT_FALSE(decodes("", R"({"places":[]})"));
}

TEST(MessageCodecTest, AcceptsExactlyTheTypesThatEtcdSends) {
  for (const uint64_t type : {18u, 19u, 22u, 23u, 24u, 256u + 3}) {
    std::string bytes;
    AppendVarintField(&bytes, 1, type);
    EXPECT_EQ(DecodeMessage(Buffer::Copy(bytes)).ok(), type == 18 || type == 23) << type;
  }
}

TEST(MessageCodecTest, ASnapshotThatOccursTwiceIsMerged) {
  const Snapshot expected{.meta = {.index = Index(9)}, .data = Buffer::Static("x")};
  EXPECT_EQ(DecodeMessage(Bytes("4a030a01784a0412021009")).value().snapshot, expected);
}

// In each pair, the second input has a valid occurrence of a field after a malformed one.
TEST(MessageCodecTest, AMalformedPartIsRejectedAtAnyDepthWhateverFollowsIt) {
  for (const char* hex : {"08", "18010801"}) {
    EXPECT_FALSE(DecodeConfState(FromHex(hex)).ok()) << hex;
  }
  for (const char* hex : {"10", "0a01080a00"}) {
    EXPECT_FALSE(DecodeSnapshotMeta(FromHex(hex)).ok()) << hex;
  }
  for (const char* hex : {"0a", "1201101200"}) {
    EXPECT_FALSE(DecodeSnapshot(Bytes(hex)).ok()) << hex;
  }
  for (const char* hex : {"08", "3a01103a00"}) {
    EXPECT_FALSE(DecodeMessage(Bytes(hex)).ok()) << hex;
  }
}

}  // namespace
}  // namespace mainstay::raft
