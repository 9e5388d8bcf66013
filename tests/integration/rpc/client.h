// The shared fixture of the RPC integration tests: an in-process member, gRPC C++ stubs that are
// connected to it, and helpers for common requests.
#pragma once

#include <grpcpp/generic/generic_stub.h>
#include <grpcpp/grpcpp.h>
#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <type_traits>
#include <utility>

#include "base/common/coding.h"
#include "proto/etcdserverpb/rpc.grpc.pb.h"
#include "tests/harness/cpp/threaded_member.h"

namespace mainstay::testing {

namespace pb = etcdserverpb;

// Returns a gRPC channel to the member's client port.
inline std::shared_ptr<grpc::Channel> Connect(const ThreadedMember& member) {
  grpc::ChannelArguments arguments;
  arguments.SetMaxReceiveMessageSize(-1);
  arguments.SetInt(GRPC_ARG_USE_LOCAL_SUBCHANNEL_POOL, 1);
  return grpc::CreateCustomChannel(member.address(), grpc::InsecureChannelCredentials(), arguments);
}

// A gRPC status that tests can compare and print.
struct Outcome {
  grpc::StatusCode code;
  std::string text;
  friend bool operator==(const Outcome&, const Outcome&) = default;
  friend std::ostream& operator<<(std::ostream& out, const Outcome& o) {
    return out << o.code << " " << o.text;
  }
};
inline Outcome Of(const grpc::Status& status) {
  return {status.error_code(), status.error_message()};
}
inline const Outcome kOkOutcome{grpc::StatusCode::OK, ""};

// The context of a call. It has a generous deadline, so that a hung server fails the test.
struct CallContext : grpc::ClientContext {
  CallContext() { set_deadline(std::chrono::system_clock::now() + std::chrono::seconds(20)); }
  // Authenticates the call with `token`, unless that is empty.
  explicit CallContext(const std::string& token) : CallContext() {
    if (!token.empty()) {
      AddMetadata("token", token);
    }
  }
};

class RpcTest : public ::testing::Test {
 protected:
  explicit RpcTest(ThreadedMember::Config config = ThreadedMember::DefaultConfig())
      : member_(std::move(config)) {
    Reconnect();
  }
  void Reconnect() {
    channel_ = Connect(member_);
    kv_ = pb::KV::NewStub(channel_);
    watch_ = pb::Watch::NewStub(channel_);
    lease_ = pb::Lease::NewStub(channel_);
    maintenance_ = pb::Maintenance::NewStub(channel_);
    cluster_ = pb::Cluster::NewStub(channel_);
    auth_ = pb::Auth::NewStub(channel_);
  }

  // Makes a unary call. If `response` is null, the response is discarded.
  template <class Stub, class Request, class Response>
  static Outcome Call(Stub& stub,
                      grpc::Status (Stub::*method)(grpc::ClientContext*, const Request&, Response*),
                      const Request& request,
                      std::type_identity_t<Response>* response = nullptr,
                      const std::string& token = "") {
    CallContext context(token);
    Response discarded;
    return Of((stub.*method)(&context, request, response != nullptr ? response : &discarded));
  }
  // Calls the method at `path` with an encoded request, which is given in hexadecimal.
  Outcome CallWithBytes(const std::string& path,
                        std::string_view hex,
                        const std::string& token = "") {
    const grpc::Slice slice(Unhex(hex).value());
    grpc::ByteBuffer request(&slice, 1);
    grpc::ByteBuffer response;
    grpc::GenericStub stub(channel_);
    CallContext context(token);
    grpc::CompletionQueue queue;
    auto call = stub.PrepareUnaryCall(&context, path, request, &queue);
    call->StartCall();
    grpc::Status status;
    call->Finish(&response, &status, nullptr);
    void* tag = nullptr;
    bool ok = false;
    EXPECT_TRUE(queue.Next(&tag, &ok));
    return Of(status);
  }

  pb::PutResponse Put(const std::string& key, const std::string& value, int64_t lease = 0) {
    pb::PutRequest request;
    request.set_key(key);
    request.set_value(value);
    request.set_lease(lease);
    pb::PutResponse response;
    EXPECT_EQ(Call(*kv_, &pb::KV::Stub::Put, request, &response), kOkOutcome);
    return response;
  }
  Outcome Range(const pb::RangeRequest& request, pb::RangeResponse* response) {
    return Call(*kv_, &pb::KV::Stub::Range, request, response);
  }
  pb::RangeResponse Get(const std::string& key, const std::string& range_end = "") {
    pb::RangeRequest request;
    request.set_key(key);
    request.set_range_end(range_end);
    pb::RangeResponse response;
    EXPECT_EQ(Range(request, &response), kOkOutcome);
    return response;
  }
  int64_t Delete(const std::string& key, const std::string& range_end = "") {
    pb::DeleteRangeRequest request;
    request.set_key(key);
    request.set_range_end(range_end);
    pb::DeleteRangeResponse response;
    EXPECT_EQ(Call(*kv_, &pb::KV::Stub::DeleteRange, request, &response), kOkOutcome);
    return response.deleted();
  }
  Outcome Txn(const pb::TxnRequest& request, pb::TxnResponse* response) {
    return Call(*kv_, &pb::KV::Stub::Txn, request, response);
  }
  Outcome Compact(int64_t revision, bool physical = false) {
    pb::CompactionRequest request;
    request.set_revision(revision);
    request.set_physical(physical);
    return Call(*kv_, &pb::KV::Stub::Compact, request);
  }
  Outcome Grant(int64_t id, int64_t ttl, pb::LeaseGrantResponse* response = nullptr) {
    pb::LeaseGrantRequest request;
    request.set_id(id);
    request.set_ttl(ttl);
    return Call(*lease_, &pb::Lease::Stub::LeaseGrant, request, response);
  }
  Outcome Revoke(int64_t id) {
    pb::LeaseRevokeRequest request;
    request.set_id(id);
    return Call(*lease_, &pb::Lease::Stub::LeaseRevoke, request);
  }

  ThreadedMember member_;
  std::shared_ptr<grpc::Channel> channel_;
  std::unique_ptr<pb::KV::Stub> kv_;
  std::unique_ptr<pb::Watch::Stub> watch_;
  std::unique_ptr<pb::Lease::Stub> lease_;
  std::unique_ptr<pb::Maintenance::Stub> maintenance_;
  std::unique_ptr<pb::Cluster::Stub> cluster_;
  std::unique_ptr<pb::Auth::Stub> auth_;
};

// A Watch stream on which a test sends requests and reads responses one at a time.
class WatchStream {
 public:
  explicit WatchStream(pb::Watch::Stub& stub) : stream_(stub.Watch(&context_)) {}
  ~WatchStream() {
    context_.TryCancel();
    stream_->Finish();
  }
  // Sends a request to create a watch on `key` that starts at revision `start`.
  void Create(const std::string& key, int64_t start, const std::string& range_end = "") {
    pb::WatchRequest request;
    pb::WatchCreateRequest* create = request.mutable_create_request();
    create->set_key(key);
    create->set_range_end(range_end);
    create->set_start_revision(start);
    ASSERT_TRUE(stream_->Write(request));
  }
  // Sends a request to create a watch on `key` that sets progress_notify.
  void CreateNotifying(const std::string& key) {
    pb::WatchRequest request;
    request.mutable_create_request()->set_key(key);
    request.mutable_create_request()->set_progress_notify(true);
    ASSERT_TRUE(stream_->Write(request));
  }
  // Sends a request to cancel the watch `id`.
  void Cancel(int64_t id) {
    pb::WatchRequest request;
    request.mutable_cancel_request()->set_watch_id(id);
    ASSERT_TRUE(stream_->Write(request));
  }
  // Sends a progress request.
  void Progress() {
    pb::WatchRequest request;
    request.mutable_progress_request();
    ASSERT_TRUE(stream_->Write(request));
  }
  // Returns the next response. If the stream has ended, fails the test and returns an empty one.
  pb::WatchResponse Next() {
    pb::WatchResponse response;
    EXPECT_TRUE(stream_->Read(&response)) << "the stream ended";
    return response;
  }

 private:
  CallContext context_;
  std::unique_ptr<grpc::ClientReaderWriter<pb::WatchRequest, pb::WatchResponse>> stream_;
};

}  // namespace mainstay::testing
