// Tests the small utilities in src/base/common: JSON, text, checksums, varints, buffers, metrics,
// queues and logging.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <random>

#include "base/common/buffer.h"
#include "base/common/coding.h"
#include "base/common/crc32c.h"
#include "base/common/go_text.h"
#include "base/common/json.h"
#include "base/common/log.h"
#include "base/common/metrics.h"
#include "base/common/queue.h"
#include "base/common/text.h"
#include "base/common/utf8.h"

namespace mainstay {
namespace {

TEST(JsonTest, IntegersAreExactAndAbsentFieldsAreZero) {
  const Json json(R"({"id":18446744073709551615,"in":{"low":-9007199254740993},"urls":null})");
  EXPECT_EQ(json["id"].Unsigned(), UINT64_MAX);
  EXPECT_EQ(json["in"]["low"].Signed(), -9007199254740993);
  EXPECT_TRUE(json["urls"].Strings().empty());
  EXPECT_EQ(json["no"]["such"].String(), "");
  EXPECT_TRUE(json.ok());
}

TEST(JsonTest, BadSyntaxOrAWrongTypeFailsTheDocument) {
  for (const char* text : {"", "null", "[]", "{} x", R"({"n":-1})", R"({"n":1.0})", R"({"n":"1"})",
                           R"({"n":null})", R"({"n":18446744073709551616})"}) {
    const Json json(text);
    EXPECT_EQ(json["n"].Unsigned(), 0u) << text;
    EXPECT_FALSE(json.ok()) << text;
  }
  EXPECT_FALSE(Json(std::string(100'000, '[') + std::string(100'000, ']')).ok());
}

TEST(TextTest, SplitKeepsEmptyPartsAndIntegerParsingIsStrict) {
  EXPECT_EQ(Join(Split(",a,,b", ','), "|"), "|a||b");
  EXPECT_EQ(Split({}, ',').size(), 1u);
  EXPECT_EQ(Trim("\t a b\n"), "a b");
  EXPECT_EQ(ToInteger<uint8_t>("fF", 16), 255);
  for (const char* text : {"", "256", "-1", "+1", " 1", "1 ", "0x1"}) {
    EXPECT_FALSE(ToInteger<uint8_t>(text)) << text;
  }
}

TEST(Utf8Test, RejectsTheSameSequencesAsGo) {
  EXPECT_EQ(Utf8Length("\U0010FFFFx"), 4u);
  EXPECT_EQ(Utf8Length("\uFFFF\xff"), 3u);
  for (const char* text : {"\x80", "\xc0\x80", "\xe2\x82", "\xed\xa0\x80", "\xf4\x90\x80\x80"}) {
    EXPECT_EQ(Utf8Length(text), 0u);
    EXPECT_FALSE(ValidUtf8(text));
  }
}

TEST(MetricsTextTest, NumbersAreWrittenAsByGo) {
  const std::pair<double, std::string> cases[] = {
      {0.0001, "0.0001"},        {0.00005, "5e-05"}, {999999, "999999"}, {1e6, "1e+06"},
      {1048576, "1.048576e+06"}, {-0.016, "-0.016"}, {-0.0, "0"}};
  for (const auto& [value, text] : cases) {
    MetricRegistry metrics;
    metrics.AddGauge("g", "").Set(value);
    EXPECT_TRUE(metrics.RenderText().ends_with("\ng " + text + "\n")) << metrics.RenderText();
  }
}

TEST(Crc32cTest, MatchesKnownValues) {
  EXPECT_EQ(Crc32c("123456789"), 0xE3069283u);
  EXPECT_EQ(Crc32c("key"), 0x40A4756Du);
  EXPECT_EQ(Crc32c(""), 0u);
}

TEST(Crc32cTest, ALongInputEqualsItsBytesOneByOne) {
  std::mt19937_64 random(1);
  std::string bytes;
  for (uint32_t crc = 0; bytes.size() < 5000;) {
    bytes.push_back(static_cast<char>(random()));
    crc = Crc32cExtend(crc, {&bytes.back(), 1});
    ASSERT_EQ(Crc32c(bytes), crc) << bytes.size();
  }
}

TEST(Crc32cTest, CombineEqualsConcatenation) {
  std::mt19937_64 random(1);
  for (int round = 0; round < 500; ++round) {
    std::string a(random() % 300, 'x');
    std::string b(random() % 300, 'y');
    for (char& c : a) {
      c = static_cast<char>(random());
    }
    for (char& c : b) {
      c = static_cast<char>(random());
    }
    EXPECT_EQ(Crc32cCombine(Crc32c(a), Crc32c(b), b.size()), Crc32c(a + b));
  }
}

// Appending n bytes twice must equal appending 2 * n bytes, which extends the test above to lengths
// that no test could hash.
TEST(Crc32cTest, CombineAcceptsAnyLength) {
  const uint32_t crc = Crc32c("a");
  for (uint64_t length = 99; length < UINT64_MAX / 2; length *= 2) {
    EXPECT_EQ(Crc32cCombine(Crc32cCombine(crc, 0, length), 0, length),
              Crc32cCombine(crc, 0, 2 * length))
        << length;
  }
}

TEST(VarintTest, SizeMatchesTheEncodedLength) {
  for (int bit = 0; bit < 64; ++bit) {
    for (const uint64_t v : {uint64_t{1} << bit, (uint64_t{1} << bit) - 1, ~uint64_t{0} >> bit}) {
      char out[kVarintMax];
      EXPECT_EQ(static_cast<size_t>(PutVarint(out, v) - out), VarintSize(v)) << v;
    }
  }
}

TEST(WireReaderTest, ReadsFieldsAndRejectsTruncatedOnes) {
  std::string message;
  AppendVarintField(&message, 3, 300);
  AppendBytesField(&message, 5, "abc");
  WireReader r(message);
  ASSERT_TRUE(r.Next());
  EXPECT_EQ(r.field(), 3u);
  EXPECT_EQ(r.varint(), 300u);
  ASSERT_TRUE(r.Next());
  EXPECT_EQ(r.bytes(), "abc");
  EXPECT_FALSE(r.Next());
  EXPECT_TRUE(r.ok());
  for (size_t cut = 1; cut < message.size(); ++cut) {
    WireReader torn(std::string_view(message).substr(0, cut));
    while (torn.Next()) {
    }
    // A truncated message is valid only if it is cut between two fields, which is at offset 3.
    EXPECT_EQ(torn.ok(), cut == 3) << cut;
  }
}

TEST(BufferTest, SlicesShareTheOwner) {
  Buffer all = Buffer::Copy("hello world");
  Buffer part = all.Slice(6, 5);
  all = Buffer();
  EXPECT_EQ(part.view(), "world");
}

TEST(BufferArenaTest, SlicesOutliveTheArena) {
  std::vector<Buffer> kept;
  {
    BufferArena arena(64);
    for (int i = 0; i < 100; ++i) {
      kept.push_back(arena.Copy("value " + std::to_string(i)));
    }
  }
  for (int i = 0; i < 100; ++i) {
    EXPECT_EQ(kept[static_cast<size_t>(i)].view(), "value " + std::to_string(i));
  }
}

TEST(BufferChainTest, FlattenKeepsOrder) {
  BufferChain chain;
  chain.Append(Buffer::Copy("b"));
  chain.Append(Buffer::Static("c"));
  chain.Prepend(Buffer::Copy("a"));
  EXPECT_EQ(chain.size(), 3u);
  EXPECT_EQ(chain.Flatten().view(), "abc");
}

TEST(GoDurationTest, PrintsAsGo) {
  using std::chrono::nanoseconds;
  EXPECT_EQ(GoDuration(nanoseconds(0)), "0s");
  EXPECT_EQ(GoDuration(nanoseconds(1)), "1ns");
  EXPECT_EQ(GoDuration(nanoseconds(1500)), "1.5µs");
  EXPECT_EQ(GoDuration(std::chrono::milliseconds(300)), "300ms");
  EXPECT_EQ(GoDuration(std::chrono::milliseconds(1500)), "1.5s");
  EXPECT_EQ(GoDuration(std::chrono::minutes(90)), "1h30m0s");
  EXPECT_EQ(GoDuration(-std::chrono::seconds(2)), "-2s");
}

TEST(MetricsTest, TextFormat) {
  MetricRegistry registry;
  registry.AddCounter("b_total", "counts", {{"x", "1"}}).Add(2);
  registry.AddHistogram("a_seconds", "times", {0.5, 1}).Observe(0.7);
  EXPECT_EQ(registry.RenderText(),
            "# HELP a_seconds times\n# TYPE a_seconds histogram\n"
            "a_seconds_bucket{le=\"0.5\"} 0\na_seconds_bucket{le=\"1\"} "
            "1\na_seconds_bucket{le=\"+Inf\"} 1\n"
            "a_seconds_sum 0.7\na_seconds_count 1\n"
            "# HELP b_total counts\n# TYPE b_total counter\nb_total{x=\"1\"} 2\n");
}

TEST(MetricsTest, NumbersAsPrometheusPrintsThem) {
  MetricRegistry registry;
  Gauge& gauge = registry.AddGauge("g", "h");
  for (const auto& [value, text] :
       std::vector<std::pair<double, std::string>>{{2147483648.0, "2.147483648e+09"},
                                                   {999999, "999999"},
                                                   {1e6, "1e+06"},
                                                   {-1, "-1"},
                                                   {0.25, "0.25"},
                                                   {0.0001, "0.0001"},
                                                   {0.00001, "1e-05"},
                                                   {0, "0"}}) {
    gauge.Set(value);
    EXPECT_THAT(registry.RenderText(), testing::EndsWith("\ng " + text + "\n"));
  }
}

TEST(BoundedQueueTest, RejectsWhenFullAndKeepsOrder) {
  using Result = BoundedQueue<int>::PushResult;
  BoundedQueue<int> queue(2);
  EXPECT_EQ(queue.TryPush(1), Result::kPushedFirst);
  EXPECT_EQ(queue.TryPush(2), Result::kPushed);
  EXPECT_EQ(queue.TryPush(3), Result::kFull);
  std::vector<int> out;
  EXPECT_TRUE(queue.PopAll(&out));
  EXPECT_THAT(out, testing::ElementsAre(1, 2));
  EXPECT_FALSE(queue.PopAll(&out));
}

TEST(LogTest, ALongFieldIsTruncated) {
  struct LastLine : LogSink {
    void Write(LogLevel, std::string_view line) override { text = line; }
    void Flush() override {}
    std::string text;
  } last;
  SetLogSink(&last);
  for (const char filler : {'x', '\1'}) {
    MS_LOG(kWarn, "message").Str("long", std::string(1'000'000, filler)).Str("next", "whole");
    EXPECT_LT(last.text.size(), 9000U);
    EXPECT_TRUE(last.text.ends_with(R"-(... (1000000 bytes)","next":"whole"})-")) << last.text;
  }
  SetLogSink(nullptr);
}

}  // namespace
}  // namespace mainstay
