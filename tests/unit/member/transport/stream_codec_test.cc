// Tests that both peer stream formats match etcd's byte for byte, and that the decoders accept
// input that is split at any position.
#include "member/transport/stream_codec.h"

#include <gtest/gtest.h>

#include "base/common/coding.h"
#include "base/common/limits.h"
#include "base/env/random.h"

namespace mainstay::transport {
namespace {

using raft::Entry;
using raft::Message;
using raft::MessageType;

constexpr MemberId kLocal{0x11}, kRemote{0x22};

Message App(uint64_t term, uint64_t log_term, uint64_t index, std::vector<Entry> entries) {
  return {.type = MessageType::kApp,
          .to = kLocal,
          .from = kRemote,
          .term = Term(term),
          .log_term = Term(log_term),
          .index = Index(index),
          .entries = std::move(entries),
          .commit = Index(3)};
}
Entry At(uint64_t term, uint64_t index, std::string_view data) {
  return {.term = Term(term), .index = Index(index), .data = Buffer::Copy(data)};
}

std::string Encode(StreamEncoder& encoder, const Message& message) {
  BufferChain out;
  encoder.Encode(message, &out);
  return out.ToString();
}

TEST(MsgAppV2Test, BytesMatchEtcd) {
  StreamEncoder encoder(StreamType::kMsgAppV2);
  // The first message is sent in full: type 2, the length, and a raftpb.Message.
  EXPECT_EQ(Hex(Encode(encoder, App(5, 4, 7, {At(5, 8, "a")}))),
            "02"
            "0000000000000017"
            "0803"
            "1011"
            "1822"
            "2005"
            "2804"
            "3007"
            "3a07"
            "1005"
            "1808"
            "220161"
            "4003");
  // If a message has the same term as the previous one and its entries directly follow, it is sent
  // in compact form: type 1, the entry count, the length and bytes of each entry, and the commit
  // index.
  EXPECT_EQ(Hex(Encode(encoder, App(5, 5, 8, {At(5, 9, "b"), At(5, 10, "")}))),
            "01"
            "0000000000000002"
            "0000000000000007"
            "1005"
            "1809"
            "220162"
            "0000000000000004"
            "1005"
            "180a"
            "0000000000000003");
  // An append without entries is encoded as type 1, an entry count of 0, and the commit index.
  EXPECT_EQ(Hex(Encode(encoder, App(5, 5, 10, {}))),
            "01"
            "0000000000000000"
            "0000000000000003");
  // A message is sent in full again (type 2) if it has a new term, or if it does not directly
  // follow the previous message in the log.
  EXPECT_EQ(Encode(encoder, App(6, 5, 10, {}))[0], 2);
  EXPECT_EQ(Encode(encoder, App(6, 6, 9, {}))[0], 2);
  BufferChain beat;
  encoder.EncodeHeartbeat(&beat);
  EXPECT_EQ(Hex(beat.ToString()), "00");
}

TEST(MessageStreamTest, BytesMatchEtcd) {
  StreamEncoder encoder(StreamType::kMessage);
  const Message vote{.type = MessageType::kVote,
                     .to = kLocal,
                     .from = kRemote,
                     .term = Term(5),
                     .log_term = Term(4),
                     .index = Index(7)};
  EXPECT_EQ(Hex(Encode(encoder, vote)),
            "000000000000000c"
            "0805"
            "1011"
            "1822"
            "2005"
            "2804"
            "3007");
  BufferChain beat;
  encoder.EncodeHeartbeat(&beat);
  EXPECT_EQ(Hex(beat.ToString()),
            "0000000000000002"
            "0808");
}

TEST(StreamCodecTest, RoundTripsWithRandomChunkBoundaries) {
  const std::string big(3 * kReferenceBytesMin, 'x');
  std::vector<Message> sent{App(5, 4, 7, {At(5, 8, "a")}),
                            App(5, 5, 8, {At(5, 9, big), At(5, 10, "")}), App(5, 5, 10, {}),
                            App(7, 5, 10, {At(7, 11, "c")}), App(7, 7, 11, {At(7, 12, "d")})};
  SeededRandom random(1);
  for (const StreamType type : {StreamType::kMessage, StreamType::kMsgAppV2}) {
    StreamEncoder encoder(type);
    BufferChain bytes;
    for (const Message& message : sent) {
      encoder.Encode(message, &bytes);
      encoder.EncodeHeartbeat(&bytes);
    }
    const std::string all = bytes.ToString();
    for (int round = 0; round < 300; ++round) {
      StreamDecoder decoder(type, kLocal, kRemote);
      std::vector<Message> got;
      for (size_t at = 0; at < all.size();) {
        const size_t n = 1 + random.Below(round % 3 == 0 ? 3 : all.size());
        ASSERT_TRUE(decoder.Feed(std::string_view(all).substr(at, n), &got).ok());
        at += n;
      }
      ASSERT_EQ(got, sent) << "round " << round;
    }
  }
}

TEST(StreamCodecTest, BadStreamsAreErrorsAndCostNoMemory) {
  std::vector<Message> got;
  const auto take = [&](StreamType type, std::string_view hex) {
    return StreamDecoder(type, kLocal, kRemote).Feed(*Unhex(hex), &got).ok();
  };
  EXPECT_FALSE(take(StreamType::kMsgAppV2, "03"));
  EXPECT_FALSE(take(StreamType::kMsgAppV2,
                    "02"
                    "0000000020000001"));  // The length is one byte more than the 512 MiB limit.
  EXPECT_FALSE(take(StreamType::kMsgAppV2,
                    "01"
                    "0000000000000001"
                    "ffffffffffffffff"));
  EXPECT_FALSE(take(StreamType::kMessage, "0000000020000001"));
  EXPECT_FALSE(take(StreamType::kMessage,
                    "0000000000000002"
                    "0fff"));
  // A length of 512 MiB is valid. The decoder waits for the data, which never arrives.
  EXPECT_TRUE(take(StreamType::kMessage,
                   "0000000020000000"
                   "00"));
  EXPECT_TRUE(got.empty());
}

}  // namespace
}  // namespace mainstay::transport
