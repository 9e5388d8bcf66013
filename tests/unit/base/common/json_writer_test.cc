// Tests the punctuation and the escapes of JsonWriter.
#include "base/common/json_writer.h"

#include "gtest/gtest.h"

#include "base/common/json.h"

namespace mainstay {
namespace {

TEST(JsonWriterTest, WritesEachTypeInOrder) {
  EXPECT_EQ(JsonObject()
                .Add("z", "{")
                .Add("y", INT64_MIN)
                .Add("x", UINT64_MAX)
                .Add("w", false)
                .Add("v", kJsonNull)
                .Add("u", JsonBytes{"\xff"})
                .Add("t", std::vector<std::string>{":", ""})
                .Finish(),
            R"({"z":"{","y":-9223372036854775808,"x":18446744073709551615,"w":false,"v":null,)"
            R"("u":"/w==","t":[":",""]})");
}

TEST(JsonWriterTest, OmitsUnsetValuesAndMergesObjects) {
  JsonWriter out = JsonObject();
  out.AddIfSet("a", 0).AddIfSet("b", false).AddIfSet("c", std::string()).AddIfSet("d", -1);
  EXPECT_EQ(out.AddFieldsOf("{}").AddFieldsOf(R"({"e":{}})").Finish(), R"({"d":-1,"e":{}})");
}

TEST(JsonWriterTest, NestsAndClosesWhatIsOpen) {
  JsonWriter out = JsonArray();
  out.BeginArray().EndOrNull();
  out.BeginArray().BeginArray().End().EndOrNull();
  EXPECT_EQ(out.BeginObject().Key("a").BeginArray().Finish(), R"([null,[[]],{"a":[]}])");
}

TEST(JsonWriterTest, EscapesAndReplacesInvalidUtf8) {
  const auto quoted = [](JsonEscapes escapes) {
    return JsonWriter(escapes).Value("<>&\"\\\b\f\n\r\t\x01é\xff\u2029").Finish();
  };
  EXPECT_EQ(quoted(JsonEscapes::kMarshal),
            R"("\u003c\u003e\u0026\"\\\b\f\n\r\t\u0001é\ufffd\u2029")");
  EXPECT_EQ(quoted(JsonEscapes::kMinimal), R"("<>&\"\\\u0008\u000c\n\r\t\u0001é\ufffd)"
                                           "\u2029\"");
  EXPECT_EQ(Json(quoted(JsonEscapes::kDefault)).String(), "<>&\"\\\b\f\n\r\t\x01é\ufffd\u2029");
}

TEST(JsonWriterTest, EscapesSurviveTheEndOfABuffer) {
  for (size_t size = 4080; size < 4100; ++size) {
    const std::string text = std::string(size, 'a') + "\x01\"é";
    EXPECT_EQ(Json(JsonWriter().Value(text).Finish()).String(), text);
  }
}

TEST(JsonWriterDeathTest, RefusesMisplacedKeysAndValues) {
  EXPECT_DEATH(JsonObject().Value(1), "broken invariant");
  EXPECT_DEATH(JsonArray().Key("a"), "broken invariant");
  EXPECT_DEATH(JsonObject().Key("a").Finish(), "broken invariant");
}

}  // namespace
}  // namespace mainstay
