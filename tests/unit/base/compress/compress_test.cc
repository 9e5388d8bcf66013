// Tests the zstd wrapper and the back-off for incompressible inputs.
#include <gtest/gtest.h>

#include <random>
#include <string>

#include "base/compress/backoff.h"
#include "base/compress/codec.h"

namespace mainstay::compress {
namespace {

std::string Noise(size_t size, unsigned seed = 1) {
  std::mt19937 random(seed);
  std::string out(size, '\0');
  for (char& c : out) {
    c = static_cast<char>(random());
  }
  return out;
}

std::string Repetitive() {
  return Noise(500) + Noise(500) + Noise(500);
}

TEST(CodecTest, AppendsAFrameThatDecompresses) {
  std::string out = "head";
  ASSERT_TRUE(Compressor().Compress(Repetitive(), out));
  EXPECT_TRUE(out.starts_with("head"));
  EXPECT_LT(out.size(), 600);
  EXPECT_EQ(Decompressor().Decompress(out.substr(4), 1500).value(), Repetitive());
}

TEST(CodecTest, DeclinesUnlessItSavesAnEighth) {
  Compressor compressor;
  std::string out = "head";
  EXPECT_FALSE(compressor.Compress("", out));
  EXPECT_FALSE(compressor.Compress(Noise(8000), out));
  EXPECT_FALSE(compressor.Compress(std::string(900, 'x') + Noise(7100), out));
  EXPECT_EQ(out, "head");
  EXPECT_TRUE(compressor.Compress(std::string(1100, 'x') + Noise(6900), out));
}

TEST(CodecTest, AnyBytesServeAsADictionaryForOneCallOnly) {
  // The second dictionary starts with the magic number of zstd's trained dictionaries.
  for (const std::string& content : {Noise(2000), "\x37\xA4\x30\xEC" + Noise(2000)}) {
    const std::string plain = content + "changed";
    Compressor compressor;
    Decompressor decompressor;
    std::string indexed;
    std::string once;
    std::string none;
    ASSERT_TRUE(compressor.Compress(plain, Dictionary(content), indexed));
    EXPECT_FALSE(compressor.Compress(plain, none));
    ASSERT_TRUE(compressor.Compress(plain, content, once));
    EXPECT_FALSE(compressor.Compress(plain, none));
    for (const std::string& frame : {indexed, once}) {
      EXPECT_EQ(decompressor.Decompress(frame, plain.size(), content).value(), plain);
      EXPECT_FALSE(decompressor.Decompress(frame, plain.size()).ok());
    }
  }
}

TEST(CodecTest, RejectsAPlaintextOfTheWrongSize) {
  const std::string frame = CompressWithChecksum(Repetitive());
  Decompressor decompressor;
  EXPECT_EQ(decompressor.Decompress(frame, 1499).status(),
            DataLoss("claims to hold 1500 bytes, but at most 1499 are allowed"));
  std::string buffer(1501, '\0');
  EXPECT_EQ(decompressor.DecompressInto(frame, buffer),
            DataLoss("holds 1500 bytes instead of 1501"));
}

TEST(CodecTest, RejectsAnythingButOneWholeFrame) {
  const std::string frame = CompressWithChecksum(Repetitive());
  const std::string skippable("\x50\x2A\x4D\x18\0\0\0\0", 8);
  Decompressor decompressor;
  for (size_t size = 0; size < frame.size(); ++size) {
    EXPECT_FALSE(decompressor.Decompress(frame.substr(0, size), 9000).ok()) << size;
  }
  EXPECT_FALSE(decompressor.Decompress(frame + skippable, 9000).ok());
  EXPECT_FALSE(decompressor.Decompress(skippable, 9000).ok());
  EXPECT_EQ(decompressor.Decompress(CompressWithChecksum(""), 0).value(), "");
}

TEST(CodecTest, AFrameWithAChecksumNeverYieldsWrongBytes) {
  const std::string plain = Repetitive();
  const std::string frame = CompressWithChecksum(plain);
  Decompressor decompressor;
  for (size_t i = 0; i < frame.size(); ++i) {
    std::string damaged = frame;
    damaged[i] ^= 1;
    EXPECT_EQ(decompressor.Decompress(damaged, 9000).value_or(plain), plain) << i;
  }
}

// Offers `inputs` inputs to `backoff`, and returns how many of them were tried.
int Attempts(Backoff& backoff, int inputs, bool compressible) {
  int attempts = 0;
  for (int i = 0; i < inputs; ++i) {
    if (backoff.ShouldTry()) {
      ++attempts;
      EXPECT_EQ(backoff.Record(compressible), compressible);
    }
  }
  return attempts;
}

TEST(BackoffTest, SkipsMostOfAnIncompressibleRunAndThenRecovers) {
  Backoff backoff;
  EXPECT_LT(Attempts(backoff, 6500, false), 110);
  EXPECT_GE(Attempts(backoff, 100, true), 100 - Backoff::kSkipsMax);
  EXPECT_EQ(Attempts(backoff, 4, false), 4);
}

TEST(BackoffTest, OccasionalFailuresSkipNothing) {
  Backoff backoff;
  for (int round = 0; round < 10; ++round) {
    EXPECT_EQ(Attempts(backoff, 3, false), 3);
    EXPECT_EQ(Attempts(backoff, 1, true), 1);
  }
}

}  // namespace
}  // namespace mainstay::compress
