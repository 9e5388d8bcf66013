#include "client/unary_call.h"

#include <google/protobuf/io/zero_copy_stream.h>
#include <grpcpp/generic/generic_stub.h>
#include <grpcpp/impl/codegen/proto_utils.h>

#include <algorithm>
#include <cstdint>
#include <utility>
#include <vector>

namespace mainstay::client {
namespace {

// Passes the slices of a message to protobuf's parser, and frees each slice that the parser has
// left. The parsed values then reuse that memory.
class ConsumedSlices final : public google::protobuf::io::ZeroCopyInputStream {
 public:
  explicit ConsumedSlices(std::vector<grpc::Slice> slices) : slices_(std::move(slices)) {}

  bool Next(const void** data, int* size) override {
    while (unread_ == 0) {
      if (next_ == slices_.size()) {
        return false;
      }
      current_ = std::exchange(slices_[next_++], {});
      unread_ = static_cast<int>(current_.size());
    }
    *data = current_.end() - unread_;
    *size = std::exchange(unread_, 0);
    position_ += *size;
    return true;
  }
  void BackUp(int count) override {
    unread_ = count;
    position_ -= count;
  }
  bool Skip(int count) override {
    const void* data = nullptr;
    for (int size = 0; count > 0 && Next(&data, &size); count -= std::min(count, size)) {
      BackUp(std::max(size - count, 0));
    }
    return count == 0;
  }
  int64_t ByteCount() const override { return position_; }

 private:
  std::vector<grpc::Slice> slices_;
  size_t next_ = 0;
  grpc::Slice current_;
  int unread_ = 0;  // The bytes at the end of `current_` that Next() has yet to return.
  int64_t position_ = 0;
};

grpc::Status ParseAndFree(grpc::ByteBuffer& bytes, google::protobuf::MessageLite& into) {
  if (!bytes.Valid()) {
    return {grpc::StatusCode::UNIMPLEMENTED, "No message returned for unary request"};
  }
  std::vector<grpc::Slice> slices;
  if (grpc::Status dumped = bytes.Dump(&slices); !dumped.ok()) {
    return dumped;
  }
  bytes.Clear();
  ConsumedSlices input(std::move(slices));
  return into.ParseFromZeroCopyStream(&input)
             ? grpc::Status::OK
             : grpc::Status(grpc::StatusCode::INTERNAL, "the server's response is malformed");
}

}  // namespace

grpc::Status UnaryCall::operator()(const std::shared_ptr<grpc::Channel>& channel,
                                   grpc::ClientContext& context) const {
  grpc::CompletionQueue queue;
  const auto pending =
      grpc::TemplatedGenericStub<google::protobuf::MessageLite, grpc::ByteBuffer>(channel)
          .PrepareUnaryCall(&context, path, request, &queue);
  pending->StartCall();
  grpc::ByteBuffer bytes;
  grpc::Status status;
  pending->Finish(&bytes, &status, /*tag=*/&status);
  void* tag = nullptr;
  bool ok = false;
  queue.Next(&tag, &ok);
  return status.ok() ? ParseAndFree(bytes, response) : status;
}

}  // namespace mainstay::client
