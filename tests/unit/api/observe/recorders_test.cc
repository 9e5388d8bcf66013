// Tests the parts of the audit log and the tracer that a running member cannot show: a disk that
// blocks or fails, hostile requests, and malformed trace contexts.
#include <functional>
#include <string>
#include <vector>

#include "gmock/gmock.h"
#include "gtest/gtest.h"

#include "api/etcd/methods.h"
#include "api/observe/audit_log.h"
#include "api/observe/otlp.h"
#include "base/common/coding.h"
#include "base/common/json.h"
#include "base/wire/describe.h"
#include "proto/etcdserverpb/rpc.pb.h"
#include "proto/mainstay/admin.pb.h"
#include "tests/support/manual_executor.h"
#include "tests/support/metric_value.h"

namespace mainstay::api {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;

// An audit log whose queue holds 10 bytes, and whose disk is a string.
class AuditQueueTest : public ::testing::Test {
 protected:
  Status Append(std::string_view lines) {
    std::exchange(during_write_, [] {})();
    if (disk_error_.ok()) {
      file_.append(lines).append("\n");
    }
    return disk_error_;
  }
  void Add(const std::string& text) { (void)queue_.Add(text + "\n"); }
  void RunFor(std::chrono::milliseconds time) {
    clock_.Advance(time);
    while (queue_.RunOnce()) {
    }
  }
  double Count(std::string_view what) {
    return MetricValue(metrics_, "mainstay_audit_records_" + std::string(what) + "_total");
  }
  static std::string DroppedLine(std::string_view fraction, int count) {
    return R"({"time":"2023-11-14T22:13:20.)" + std::string(fraction) +
           R"(Z","member":"m1","dropped_records":)" + std::to_string(count) + "}\n";
  }

  mainstay::testing::FakeClock clock_;
  MetricRegistry metrics_;
  std::string file_;
  Status disk_error_;
  std::function<void()> during_write_ = [] {};
  RecordQueue queue_{AuditQueueParams(
      {.member_name = "m1", .queue_bytes_max = 10},
      [this](std::string_view lines) { return Append(lines); },
      clock_,
      metrics_)};
};

TEST_F(AuditQueueTest, OnlyTheFirstRecordOfABatchWakesTheWriter) {
  EXPECT_EQ(queue_.NextWake(), kNever);
  EXPECT_TRUE(queue_.Add("a\n"));
  EXPECT_FALSE(queue_.Add("b\n"));
  EXPECT_EQ(queue_.NextWake(), clock_.Now() + std::chrono::milliseconds(100));
  RunFor(std::chrono::milliseconds(100));
  EXPECT_EQ(file_, "a\nb\n");
  EXPECT_EQ(queue_.NextWake(), kNever);
}

TEST_F(AuditQueueTest, RecordsThatAreDroppedDuringASlowWriteAreMarkedInTheirPlace) {
  Add("first");
  during_write_ = [this] {
    for (const char* record : {"too long", "too long", "b", "too long"}) {
      Add(record);
    }
  };
  RunFor(std::chrono::milliseconds(100));
  EXPECT_EQ(file_, "first\n" + DroppedLine("100000", 2) + "b\n" + DroppedLine("100000", 1));
  EXPECT_EQ(Count("written"), 2);
  EXPECT_EQ(Count("dropped"), 3);
}

TEST_F(AuditQueueTest, RecordsSurviveAFullDiskUntilTheQueueIsFull) {
  disk_error_ = ResourceExhausted("No space left on device");
  for (const char* record : {"one", "two", "three"}) {
    Add(record);
    RunFor(std::chrono::milliseconds(100));
  }
  EXPECT_GT(queue_.NextWake(), clock_.Now());
  disk_error_ = absl::OkStatus();
  RunFor(std::chrono::seconds(1));
  EXPECT_EQ(file_, "one\ntwo\n" + DroppedLine("200000", 1));
}

TEST_F(AuditQueueTest, ShutdownDoesNotWaitForAWriteThatHangs) {
  Add("a");
  Add("b");
  queue_.Flush();
  during_write_ = [this] {
    const RecordQueue::Unwritten unwritten = queue_.Abandon({});
    EXPECT_EQ(unwritten.records, 2u);
    EXPECT_TRUE(unwritten.writer_hangs);
  };
  EXPECT_FALSE(queue_.RunOnce());
  EXPECT_EQ(Count("written"), 0);
}

std::string JsonOf(const google::protobuf::Message& request) {
  return wire::DescribeAsJson(wire::Schema::Of(*request.GetDescriptor()),
                              request.SerializeAsString());
}

TEST(AuditRequestTest, ADeeplyNestedTransactionShowsItsKeyInShallowJson) {
  etcdserverpb::TxnRequest txn;
  etcdserverpb::TxnRequest* inner = &txn;
  for (int i = 0; i < 120; ++i) {
    inner = inner->add_success()->mutable_request_txn();
  }
  etcdserverpb::PutRequest* const put = inner->add_failure()->mutable_request_put();
  put->set_key("hidden");
  put->set_value("secret");
  const std::string json = JsonOf(txn);
  EXPECT_TRUE(Json(json).ok()) << json;  // The parser accepts 32 levels.
  EXPECT_THAT(json, HasSubstr(R"(key:\"hidden\" value_size:6)"));
}

TEST(AuditRequestTest, PaddingCannotHideAnOperation) {
  etcdserverpb::TxnRequest txn;
  for (int i = 0; i < 128; ++i) {
    txn.add_compare()->set_key(std::string(2000, '\xff'));
  }
  txn.add_success()->mutable_request_delete_range()->set_key("/victim");
  const std::string json = JsonOf(txn);
  const Json parsed(json);
  EXPECT_THAT(parsed["compare"].Items().at(0)["key"].String(), ::testing::EndsWith(R"(\xff\...)"));
  EXPECT_EQ(parsed["success"].Items().at(0)["request_delete_range"]["key"].String(), "/victim");
}

// Returns an encoded message of `type` in which every text field contains "<name of the field>".
std::string WithAllTexts(const google::protobuf::Descriptor& type, int depth) {
  std::string bytes;
  for (int i = 0; i < type.field_count() && depth > 0; ++i) {
    const google::protobuf::FieldDescriptor& field = *type.field(i);
    const auto number = static_cast<uint32_t>(field.number());
    if (field.message_type() != nullptr) {
      AppendBytesField(&bytes, number, WithAllTexts(*field.message_type(), depth - 1));
    } else if (field.cpp_type() == google::protobuf::FieldDescriptor::CPPTYPE_STRING) {
      AppendBytesField(&bytes, number, "<" + std::string(field.name()) + ">");
    }
  }
  return bytes;
}

TEST(AuditRequestTest, NoMethodShowsAValueOrAPassword) {
  MetricRegistry metrics;
  MethodRegistry methods(metrics, /*extensive_metrics=*/false);
  RegisterEtcdServices(methods);
  std::vector<const google::protobuf::Descriptor*> requests;
  for (const Method& method : methods.all()) {
    requests.push_back(&method.request_schema->type());
  }
  const google::protobuf::ServiceDescriptor& admin = *AdminFile::descriptor()->file()->service(0);
  for (int i = 0; i < admin.method_count(); ++i) {
    requests.push_back(admin.method(i)->input_type());
  }
  std::string all;
  for (const google::protobuf::Descriptor* request : requests) {
    const wire::Schema& schema = wire::Schema::Of(*request);
    const std::string json = wire::DescribeAsJson(schema, WithAllTexts(schema.type(), 5));
    EXPECT_TRUE(Json(json).ok()) << json;
    all += json;
  }
  for (const char* shown : {"<key>", "<range_end>", "<name>", "<user>", "<role>", "<peerURLs>"}) {
    EXPECT_THAT(all, HasSubstr(shown));
  }
  for (const char* secret : {"<value>", "assword", "token"}) {
    EXPECT_THAT(all, Not(HasSubstr(secret)));
  }
}

TEST(TraceParentTest, FollowsTheW3cRules) {
  const std::string trace = "0af7651916cd43dd8448eb211c80319c", span = "b7ad6b7169203331";
  const std::string ids = "-" + trace + "-" + span + "-";
  const std::optional<otlp::SpanContext> parsed = otlp::ParseTraceParent("00" + ids + "01");
  ASSERT_TRUE(parsed.has_value());
  EXPECT_EQ(Hex(parsed->trace_id), trace);
  EXPECT_EQ(Hex(parsed->parent_id), span);
  EXPECT_TRUE(parsed->sampled);
  EXPECT_FALSE(otlp::ParseTraceParent("00" + ids + "02").value().sampled);
  EXPECT_TRUE(otlp::ParseTraceParent("01" + ids + "09-future").value().sampled);
  for (const std::string& invalid : std::vector<std::string>{
           "", "---", "00" + ids, "00" + ids + "01-", "00" + ids + "09", "01" + ids + "011",
           "ff" + ids + "01", "0A" + ids + "01", "00-" + std::string(32, '0') + "-" + span + "-01",
           "00-" + trace + "-" + std::string(16, '0') + "-01",
           "00-" + span + "-" + trace + "-01"}) {
    EXPECT_FALSE(otlp::ParseTraceParent(invalid).has_value()) << invalid;
  }
}

TEST(OtlpTest, ReadsTheNumberOfRejectedSpans) {
  EXPECT_EQ(otlp::RejectedSpans("").value(), 0U);
  EXPECT_EQ(otlp::RejectedSpans("\x0a\x05\x08\x07\x12\x01x").value(), 7U);
  EXPECT_FALSE(otlp::RejectedSpans("\x0a\x05").ok());
}

}  // namespace
}  // namespace mainstay::api
