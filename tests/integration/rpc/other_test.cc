// Tests the Maintenance, Cluster, health and reflection services on an in-process member, and the
// request handling that all services share.
#include <grpcpp/generic/generic_stub.h>
#include <openssl/sha.h>

#include <functional>
#include <future>
#include <latch>
#include <thread>

#include "api/rpc/errors.h"
#include "proto/grpc/health/v1/health.grpc.pb.h"
#include "proto/grpc/reflection/v1/reflection.pb.h"
#include "tests/integration/rpc/client.h"

namespace mainstay::testing {
namespace {

using grpc::StatusCode;

// Sends messages, and finishes with OK only if OnWritten() reports exactly their total size.
class CountingHandler : public api::StreamHandler {
 public:
  static constexpr size_t kMessages = 100;
  explicit CountingHandler(api::Call& call) : call_(call) {}
  void OnMessage(Buffer) override {
    for (size_t i = 0; i < kMessages; ++i) {
      call_.Send(BufferChain(Buffer::Copy(kMessage)));
    }
  }
  void OnWritten(size_t bytes) override {
    if ((written_ += bytes) >= kMessages * kMessage.size()) {
      call_.Finish(
          api::ToStatus(written_ == kMessages * kMessage.size() ? Error::kOk : Error::kInternal));
    }
  }

 private:
  static constexpr std::string_view kMessage = "\x1a\x04wxyz";  // An encoded SnapshotResponse.blob.
  api::Call& call_;
  size_t written_ = 0;
};

// A watch stream may send as many more bytes as OnWritten() reports written. Regression test:
// OnWritten() once counted gRPC's length prefixes too, so that allowance grew without bound.
TEST(WrittenBytesTest, OnWrittenExcludesGrpcFraming) {
  ThreadedMember::Config config = ThreadedMember::DefaultConfig();
  config.snapshot_handler = [](const api::CallPtr& call) -> std::unique_ptr<api::StreamHandler> {
    return std::make_unique<CountingHandler>(*call);
  };
  ThreadedMember member(config);
  const auto stub = pb::Maintenance::NewStub(Connect(member));
  CallContext context;
  const auto reader = stub->Snapshot(&context, pb::SnapshotRequest());
  size_t messages = 0;
  for (pb::SnapshotResponse part; reader->Read(&part);) {
    ++messages;
  }
  EXPECT_EQ(messages, CountingHandler::kMessages);
  EXPECT_EQ(Of(reader->Finish()), kOkOutcome);
}

class MaintenanceTest : public RpcTest {};

TEST_F(MaintenanceTest, StatusReportsVersionSizesAndLeader) {
  Put("a", "1");
  pb::StatusResponse status;
  ASSERT_EQ(Call(*maintenance_, &pb::Maintenance::Stub::Status, pb::StatusRequest(), &status),
            kOkOutcome);
  EXPECT_EQ(status.version(), "3.7.4");
  EXPECT_EQ(status.leader(), status.header().member_id());
  EXPECT_EQ(status.header().revision(), 2);
  EXPECT_EQ(status.dbsizequota(), int64_t{2} << 30);
  EXPECT_GT(status.dbsize(), 0);
  EXPECT_GE(status.raftindex(), status.raftappliedindex());
  EXPECT_TRUE(status.has_downgradeinfo());
  EXPECT_EQ(status.errors_size(), 0);
  EXPECT_FALSE(status.islearner());
}

TEST_F(MaintenanceTest, HashKvDependsOnContentOnly) {
  Put("a", "1");
  Put("b", "2");
  pb::HashKVRequest request;
  pb::HashKVResponse now, then;
  ASSERT_EQ(Call(*maintenance_, &pb::Maintenance::Stub::HashKV, request, &now), kOkOutcome);
  EXPECT_EQ(now.hash_revision(), 3);
  EXPECT_EQ(now.compact_revision(), -1);
  Put("c", "3");
  request.set_revision(3);
  ASSERT_EQ(Call(*maintenance_, &pb::Maintenance::Stub::HashKV, request, &then), kOkOutcome);
  EXPECT_EQ(then.hash(), now.hash());
  EXPECT_EQ(then.header().revision(), 4);
  request.set_revision(99);
  EXPECT_EQ(Call(*maintenance_, &pb::Maintenance::Stub::HashKV, request, &then),
            (Outcome{StatusCode::OUT_OF_RANGE,
                     "etcdserver: mvcc: required revision is a future revision"}));
}

TEST_F(MaintenanceTest, SnapshotComesInChunksWithAChecksumAtTheEnd) {
  CallContext context;
  auto reader = maintenance_->Snapshot(&context, pb::SnapshotRequest());
  std::string file;
  std::vector<uint64_t> remaining;
  pb::SnapshotResponse chunk;
  while (reader->Read(&chunk)) {
    EXPECT_FALSE(chunk.has_header());
    remaining.push_back(chunk.remaining_bytes());
    file += chunk.blob();
  }
  ASSERT_EQ(Of(reader->Finish()), kOkOutcome);
  EXPECT_EQ(remaining, (std::vector<uint64_t>{32768 + 512, 512, 0, 0}));
  ASSERT_EQ(file.size() % 512, 32u);
  const std::string database = file.substr(0, file.size() - 32);
  unsigned char sum[SHA256_DIGEST_LENGTH];
  SHA256(reinterpret_cast<const unsigned char*>(database.data()), database.size(), sum);
  EXPECT_EQ(file.substr(database.size()), std::string(reinterpret_cast<char*>(sum), sizeof sum));
}

class MaintenancePoolTest : public RpcTest {
 protected:
  MaintenancePoolTest() : RpcTest(WithOpener()) {}
  std::function<Status(const WorkControl&)> open_;

 private:
  ThreadedMember::Config WithOpener() {
    ThreadedMember::Config config = ThreadedMember::DefaultConfig();
    config.open_snapshot = [this](const auto&, const WorkControl& control) {
      return open_(control);
    };
    return config;
  }
};

// Regression test: large range requests once had to wait while hashes, snapshots or
// defragmentations occupied all threads of a shared pool.
TEST_F(MaintenancePoolTest, BusyPoolDelaysNeitherReadsNorWatches) {
  std::latch all_busy(ThreadedMember::kMaintenanceThreads);
  std::latch responded(1);
  open_ = [&](const WorkControl&) {
    all_busy.count_down();
    responded.wait();
    return absl::InternalError("not this time");
  };
  for (const char* key : {"k1", "k2", "k3"}) {
    Put(key, std::string(1 << 20, 'v'));
  }
  std::vector<std::thread> snapshots;
  for (int i = 0; i < ThreadedMember::kMaintenanceThreads; ++i) {
    snapshots.emplace_back([&] {
      grpc::ClientContext context;
      pb::SnapshotResponse response;
      EXPECT_FALSE(maintenance_->Snapshot(&context, pb::SnapshotRequest())->Read(&response));
    });
  }
  all_busy.wait();
  EXPECT_EQ(Get("k", "l").kvs_size(), 3);
  {
    WatchStream watch(*watch_);
    watch.Create("k", 2, "l");
    EXPECT_TRUE(watch.Next().created());
    EXPECT_GT(watch.Next().events_size(), 0) << "history is read from the store";
  }
  responded.count_down();
  for (std::thread& snapshot : snapshots) {
    snapshot.join();
  }
}

// Regression test: a snapshot whose client had canceled it once kept scanning the store. It also
// kept counting toward the limit on concurrent snapshots.
TEST_F(MaintenancePoolTest, SnapshotStopsWhenItsClientCancels) {
  std::latch begun(1);
  std::latch ended(1);
  open_ = [&](const WorkControl& control) {
    begun.count_down();
    while (control.Check().ok()) {
    }
    ended.count_down();
    return absl::CancelledError("");
  };
  grpc::ClientContext context;
  const auto reader = maintenance_->Snapshot(&context, pb::SnapshotRequest());
  begun.wait();
  context.TryCancel();
  ended.wait();
  EXPECT_EQ(Of(reader->Finish()).code, StatusCode::CANCELLED);
}

TEST_F(MaintenanceTest, ServesDefragmentHashMoveLeaderAndDowngrade) {
  pb::DefragmentResponse defragmented;
  EXPECT_EQ(Call(*maintenance_, &pb::Maintenance::Stub::Defragment, pb::DefragmentRequest(),
                 &defragmented),
            kOkOutcome);
  EXPECT_FALSE(defragmented.has_header());
  pb::HashResponse hash;
  EXPECT_EQ(Call(*maintenance_, &pb::Maintenance::Stub::Hash, pb::HashRequest(), &hash),
            kOkOutcome);
  pb::MoveLeaderRequest move;
  pb::MoveLeaderResponse moved;
  move.set_targetid(hash.header().member_id());
  EXPECT_EQ(Call(*maintenance_, &pb::Maintenance::Stub::MoveLeader, move, &moved), kOkOutcome);
  EXPECT_FALSE(moved.has_header());
  move.set_targetid(12345);
  EXPECT_EQ(Call(*maintenance_, &pb::Maintenance::Stub::MoveLeader, move, &moved),
            (Outcome{StatusCode::FAILED_PRECONDITION, "etcdserver: bad leader transferee"}));
  pb::DowngradeRequest downgrade;
  downgrade.set_version("nonsense");
  EXPECT_EQ(
      Call(*maintenance_, &pb::Maintenance::Stub::Downgrade, downgrade),
      (Outcome{StatusCode::INVALID_ARGUMENT, "etcdserver: wrong downgrade target version format"}));
  downgrade.set_action(static_cast<pb::DowngradeRequest::DowngradeAction>(7));
  EXPECT_EQ(Call(*maintenance_, &pb::Maintenance::Stub::Downgrade, downgrade),
            (Outcome{StatusCode::UNKNOWN, "etcdserver: unknown method"}));
}

TEST_F(MaintenanceTest, AlarmsAreRaisedListedAndCleared) {
  pb::AlarmRequest request;
  request.set_action(pb::AlarmRequest::ACTIVATE);
  request.set_alarm(pb::NOSPACE);
  request.set_memberid(42);
  pb::AlarmResponse response;
  ASSERT_EQ(Call(*maintenance_, &pb::Maintenance::Stub::Alarm, request, &response), kOkOutcome);
  ASSERT_EQ(response.alarms_size(), 1);
  pb::StatusResponse status;
  ASSERT_EQ(Call(*maintenance_, &pb::Maintenance::Stub::Status, pb::StatusRequest(), &status),
            kOkOutcome);
  ASSERT_EQ(status.errors_size(), 1);
  EXPECT_EQ(status.errors(0), "memberID:42 alarm:NOSPACE");
  request.set_action(pb::AlarmRequest::DEACTIVATE);
  ASSERT_EQ(Call(*maintenance_, &pb::Maintenance::Stub::Alarm, request, &response), kOkOutcome);
  request.Clear();
  ASSERT_EQ(Call(*maintenance_, &pb::Maintenance::Stub::Alarm, request, &response), kOkOutcome);
  EXPECT_EQ(response.alarms_size(), 0);
}

TEST_F(MaintenanceTest, RequestsAreDecodedAsInGo) {
  for (const char* method : {"KV/Put", "KV/Compact", "KV/RangeStream", "Watch/Watch",
                             "Lease/LeaseKeepAlive", "Maintenance/Status", "Auth/RoleAdd"}) {
    const Outcome outcome =
        CallWithBytes(std::string("/etcdserverpb.") + method, "78ffffffffffffffffff7f");
    EXPECT_EQ(outcome.code, StatusCode::INTERNAL) << method;
    EXPECT_TRUE(outcome.text.ends_with("cannot parse invalid wire-format data")) << outcome;
  }
  EXPECT_EQ(CallWithBytes("/etcdserverpb.Auth/RoleAdd", "0a81808080800072"), kOkOutcome)
      << "a padded length";
  EXPECT_EQ(CallWithBytes("/etcdserverpb.KV/Put", "0a016a1201767b7c"), kOkOutcome) << "a group";
  EXPECT_EQ(CallWithBytes("/etcdserverpb.KV/Put", "0a016b1201761001"), kOkOutcome)
      << "the value again, as a varint";
  EXPECT_EQ(Get("j").kvs().at(0).value(), "v");
  EXPECT_EQ(Get("k").kvs().at(0).value(), "v");
}

TEST_F(MaintenanceTest, UnusualAlarmRequestsAreRefusedOrHarmless) {
  const Outcome unknown_enum{StatusCode::INVALID_ARGUMENT,
                             "mainstay: an enum field holds a number that is not defined"};
  const auto alarm = [this](const std::string& wire) {
    pb::AlarmRequest request;
    EXPECT_TRUE(request.ParseFromString(wire));
    return Call(*maintenance_, &pb::Maintenance::Stub::Alarm, request);
  };
  EXPECT_EQ(alarm({"\x08\x01\x18\x4d", 4}), unknown_enum);
  EXPECT_EQ(alarm({"\x08\x03", 2}), unknown_enum);
  EXPECT_EQ(alarm({"\x08\x01\x18\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", 13}), unknown_enum);
  EXPECT_EQ(alarm({"\x08\x01\x18\x01\x53\x54", 6}), kOkOutcome) << "an unknown group";

  // Send 2^32 + 1 as the value of both enum fields. The server must keep only the low 32 bits and
  // read 1 (ACTIVATE and NOSPACE). The request is sent as raw bytes, because a generated stub
  // cannot encode such a value.
  EXPECT_EQ(CallWithBytes("/etcdserverpb.Maintenance/Alarm", "088180808010188180808010"),
            kOkOutcome);

  pb::AlarmResponse alarms;
  ASSERT_EQ(Call(*maintenance_, &pb::Maintenance::Stub::Alarm, pb::AlarmRequest(), &alarms),
            kOkOutcome);
  EXPECT_EQ(alarms.alarms_size(), 1);
}

TEST_F(MaintenanceTest, MemberListHasNoRevision) {
  pb::MemberListRequest request;
  request.set_linearizable(true);
  pb::MemberListResponse response;
  ASSERT_EQ(Call(*cluster_, &pb::Cluster::Stub::MemberList, request, &response), kOkOutcome);
  EXPECT_EQ(response.header().revision(), 0);
  ASSERT_EQ(response.members_size(), 1);
  EXPECT_EQ(response.members(0).id(), response.header().member_id());
  EXPECT_EQ(response.members(0).name(), "default");
  EXPECT_EQ(response.members(0).peerurls(0), "http://127.0.0.1:2380");
  EXPECT_EQ(response.members(0).clienturls(0), "http://127.0.0.1:2379");
}

TEST_F(MaintenanceTest, AuthIsReportedAsDisabled) {
  pb::AuthStatusResponse status;
  ASSERT_EQ(Call(*auth_, &pb::Auth::Stub::AuthStatus, pb::AuthStatusRequest(), &status),
            kOkOutcome);
  EXPECT_FALSE(status.enabled());
  EXPECT_EQ(status.authrevision(), 1u);
  EXPECT_EQ(
      Call(*auth_, &pb::Auth::Stub::Authenticate, pb::AuthenticateRequest()),
      (Outcome{StatusCode::FAILED_PRECONDITION, "etcdserver: authentication is not enabled"}));
}

TEST_F(MaintenanceTest, HealthServiceKnowsOnlyTheEmptyServiceName) {
  auto health = ::grpc::health::v1::Health::NewStub(channel_);
  using Stub = ::grpc::health::v1::Health::Stub;
  ::grpc::health::v1::HealthCheckRequest request;
  ::grpc::health::v1::HealthCheckResponse response;
  ASSERT_EQ(Call(*health, &Stub::Check, request, &response), kOkOutcome);
  EXPECT_EQ(response.status(), ::grpc::health::v1::HealthCheckResponse::SERVING);
  request.set_service("etcdserverpb.KV");
  EXPECT_EQ(Call(*health, &Stub::Check, request, &response),
            (Outcome{StatusCode::NOT_FOUND, "unknown service"}));
  ::grpc::health::v1::HealthListResponse list;
  ASSERT_EQ(Call(*health, &Stub::List, ::grpc::health::v1::HealthListRequest(), &list), kOkOutcome);
  EXPECT_EQ(list.statuses().at("").status(), ::grpc::health::v1::HealthCheckResponse::SERVING);
}

TEST_F(MaintenanceTest, RequestsAreCountedByClientApiVersion) {
  pb::RangeRequest range;
  range.set_key("a");
  pb::RangeResponse response;
  grpc::ClientContext with_leader;
  with_leader.AddMetadata("hasleader", "true");
  with_leader.AddMetadata("client-api-version", "3.7");
  EXPECT_TRUE(kv_->Range(&with_leader, range, &response).ok());
  const std::string text = member_.MetricsText();
  EXPECT_NE(text.find("etcd_server_client_requests_total{"), std::string::npos);
  EXPECT_NE(text.find("client_api_version=\"3.7\""), std::string::npos);
  EXPECT_NE(text.find("grpc_server_handled_total{"), std::string::npos);
}

TEST_F(MaintenanceTest, ReflectionFindsSymbolsAndDoesNotSearchForLongNames) {
  namespace reflection = ::grpc::reflection::v1;
  const auto find = [&](const std::string& symbol) {
    reflection::ServerReflectionRequest request;
    request.set_file_containing_symbol(symbol);
    reflection::ServerReflectionResponse response;
    grpc::ClientContext context;
    std::promise<grpc::Status> done;
    grpc::TemplatedGenericStub<reflection::ServerReflectionRequest,
                               reflection::ServerReflectionResponse>(channel_)
        .UnaryCall(&context, "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", {},
                   &request, &response, [&](grpc::Status status) { done.set_value(status); });
    EXPECT_TRUE(done.get_future().get().ok());
    return response;
  };
  EXPECT_TRUE(find("etcdserverpb.KV").has_file_descriptor_response());
  EXPECT_EQ(find("no.such").error_response().error_message(), "not found: no.such");
  // The server must reject a symbol name of a million dots without looking it up. protobuf's lookup
  // time is quadratic in the number of dots, so the lookup would take about an hour.
  EXPECT_EQ(find(std::string(1 << 20, '.')).error_response().error_code(), StatusCode::NOT_FOUND);
}

TEST_F(MaintenanceTest, QueuedCompressedMessagesAreAllServed) {
  grpc::ClientContext context;
  context.set_compression_algorithm(GRPC_COMPRESS_GZIP);
  const auto stream = watch_->Watch(&context);
  pb::WatchRequest request;
  request.mutable_create_request()->set_key(std::string(100'000, 'k'));
  constexpr int kWatchers = 20;
  for (int i = 0; i < kWatchers; ++i) {
    ASSERT_TRUE(stream->Write(request));
  }
  for (int i = 0; i < kWatchers; ++i) {
    pb::WatchResponse response;
    ASSERT_TRUE(stream->Read(&response));
    EXPECT_EQ(response.watch_id(), i);
  }
  context.TryCancel();
}

TEST_F(MaintenanceTest, ARequestOfAMillionFieldsIsNotDecoded) {
  pb::MemberAddRequest request;
  for (int i = 0; i < 1'000'000; ++i) {
    request.add_peerurls();
  }
  EXPECT_EQ(
      Call(*cluster_, &pb::Cluster::Stub::MemberAdd, request),
      (Outcome{StatusCode::INVALID_ARGUMENT, "etcdserver: too many operations in txn request"}));
}

}  // namespace
}  // namespace mainstay::testing
