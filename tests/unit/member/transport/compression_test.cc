// Tests the compression of Raft entries and snapshots between members: what is compressed, how much
// work it may take, and what a hostile peer can cause.
#include "member/transport/compression.h"

#include <gtest/gtest.h>

#include "base/common/coding.h"
#include "base/env/random.h"
#include "member/transport/stream_codec.h"
#include "tests/support/manual_executor.h"

namespace mainstay::transport {
namespace {

// Returns `size` bytes that compress to less than half.
Buffer Compressible(size_t size, uint64_t seed = 1) {
  SeededRandom random(seed);
  std::string text;
  while (text.size() < size) {
    text += "\"containerPort\":" + std::to_string(random.Below(100'000)) + ",";
  }
  return Buffer::Copy(text.substr(0, size));
}

Buffer Incompressible(size_t size, uint64_t seed = 1) {
  SeededRandom random(seed);
  std::string bytes = "x";
  while (bytes.size() < size) {
    bytes.push_back(static_cast<char>(random.Next64()));
  }
  return Buffer::Copy(bytes);
}

raft::Message Carrying(const std::vector<Buffer>& data,
                       raft::MessageType type = raft::MessageType::kApp) {
  raft::Message message{.type = type, .to = MemberId(1), .from = MemberId(2)};
  for (const Buffer& bytes : data) {
    message.entries.push_back({.data = bytes});
  }
  return message;
}

class EntryCompressionTest : public ::testing::Test {
 protected:
  // Sends `message` on a new stream, checks that it arrives intact, and returns its encoded size.
  size_t Send(const raft::Message& message, StreamType type = StreamType::kMessage) {
    BufferChain wire;
    StreamEncoder(type, &sender_).Encode(message, &wire);
    std::vector<raft::Message> got;
    EXPECT_TRUE(
        StreamDecoder(type, MemberId(1), MemberId(2), &receiver_).Feed(wire.ToString(), &got).ok());
    EXPECT_TRUE(got == std::vector{message});
    return wire.size();
  }
  bool IsCompressed(const Buffer& data) { return Send(Carrying({data})) < data.size(); }
  // Passes `message` to the sender's decoder as it is, as a peer could.
  StatusOr<raft::Message> Inject(const raft::Message& message) {
    BufferChain wire;
    AppendFrame(message, &wire);
    std::vector<raft::Message> got;
    const Status status = StreamDecoder(StreamType::kMessage, MemberId(1), MemberId(2), &sender_)
                              .Feed(wire.ToString(), &got);
    EXPECT_EQ(got.size(), status.ok() ? 1U : 0U);
    MS_RETURN_IF_ERROR(status);
    return got.at(0);
  }

  testing::FakeClock clock_;
  EntryCompressor sender_{clock_};
  EntryCompressor receiver_{clock_};
};

TEST_F(EntryCompressionTest, OnlyLargeEntriesAreCompressed) {
  EXPECT_FALSE(IsCompressed(Compressible(kCompressedEntryBytesMin - 1)));
  EXPECT_TRUE(IsCompressed(Compressible(kCompressedEntryBytesMin)));
  EXPECT_LT(Send(Carrying({Compressible(30'000)}), StreamType::kMsgAppV2), 15'000U);
  EXPECT_LT(Send(Carrying({Compressible(30'000)}, raft::MessageType::kProp)), 15'000U);
}

TEST_F(EntryCompressionTest, DataThatLooksLikeAPayloadArrivesUnchanged) {
  const Buffer payload = PayloadCodec().Compress(Compressible(3000));
  const Buffer escaped = PayloadCodec::Verbatim(payload);
  const Buffer zero = Buffer::Copy(std::string(1, '\0'));
  const Buffer zeros = Buffer::Copy(std::string(100'000, '\0'));
  Send(Carrying({Buffer(), zero, payload, escaped, zeros}));
  Send(Carrying({payload}, raft::MessageType::kReadIndex));
}

// If the second entry were smaller than the first, its size would reveal that both are equal.
TEST_F(EntryCompressionTest, TheSizeOfAnEntryDoesNotDependOnOtherEntries) {
  const auto size_after = [&](const Buffer& secret) {
    StreamEncoder encoder(StreamType::kMessage, &sender_);
    BufferChain first, second;
    encoder.Encode(Carrying({secret}), &first);
    encoder.Encode(Carrying({Compressible(10'000, 1)}), &second);
    return second.size();
  };
  EXPECT_EQ(size_after(Compressible(10'000, 1)), size_after(Compressible(10'000, 2)));
}

TEST_F(EntryCompressionTest, WorkIsLimitedAndIsDoneOnceForAllFollowers) {
  const Buffer first = Compressible(kCompressedMessageBytesMax);
  const Buffer second = Compressible(10'000);
  EXPECT_TRUE(IsCompressed(first));
  EXPECT_FALSE(IsCompressed(second)) << "the burst is used up";
  EXPECT_TRUE(IsCompressed(first)) << "another follower needs no work";
  clock_.Advance(10'000 * EntryCompressor::kTimePerByte);
  EXPECT_TRUE(IsCompressed(second));
}

TEST_F(EntryCompressionTest, TheLeaderReusesThePayloadOfAForwardedProposal) {
  EXPECT_TRUE(IsCompressed(Compressible(kCompressedMessageBytesMax)));  // Uses up the burst.
  const Buffer payload = PayloadCodec().Compress(Compressible(10'000));
  const StatusOr<raft::Message> proposal = Inject(Carrying({payload}, raft::MessageType::kProp));
  ASSERT_TRUE(proposal.ok());
  EXPECT_TRUE(IsCompressed(proposal->entries[0].data));
}

TEST_F(EntryCompressionTest, ALargeMessageStaysWithinTheReceiversLimit) {
  const Buffer data = Compressible(kCompressedMessageBytesMax / 2);
  EXPECT_GT(Send(Carrying({data, data, data})), data.size());
}

TEST_F(EntryCompressionTest, BacksOffWhileEntriesDoNotCompress) {
  for (uint64_t i = 0; i < compress::Backoff::kFailuresBeforeSkipping; ++i) {
    EXPECT_FALSE(IsCompressed(Incompressible(5000, i)));
  }
  EXPECT_FALSE(IsCompressed(Compressible(5000)));
  EXPECT_TRUE(IsCompressed(Compressible(5000)));
}

TEST_F(EntryCompressionTest, RejectsPayloadsThatAreDamagedOrExpandTooMuch) {
  const auto rejects = [&](const std::vector<Buffer>& payloads) {
    return absl::IsDataLoss(Inject(Carrying(payloads)).status());
  };
  const Buffer half =
      PayloadCodec().Compress(Buffer::Copy(std::string(kCompressedMessageBytesMax / 2, 'x')));
  EXPECT_FALSE(rejects({half, half}));
  EXPECT_TRUE(rejects({half, half, half}));
  EXPECT_TRUE(rejects({half.Slice(1, half.size() - 1)})) << "too little padding";
  EXPECT_TRUE(rejects({half.Slice(0, 10)})) << "only padding";
  const Buffer payload = PayloadCodec().Compress(Compressible(5000));
  EXPECT_TRUE(rejects({payload.Slice(0, payload.size() - 1)}));
  EXPECT_TRUE(rejects({Buffer::Copy(std::string(payload.view()) + "x")}));
}

}  // namespace
}  // namespace mainstay::transport
