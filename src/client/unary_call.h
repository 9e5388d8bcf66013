// UnaryCall makes one attempt of a unary gRPC call. It replaces the generated stubs, which register
// all methods of their service when they are created, and hold a response twice while they parse it.
//
// Ownership   The three members must outlive the call.
#pragma once

#include <google/protobuf/message_lite.h>
#include <grpcpp/grpcpp.h>

#include <memory>
#include <string>

namespace mainstay::client {

struct UnaryCall {
  // Sends the request, waits for the response, and returns the status of the call. A missing or
  // malformed response gives the same code as with a generated stub.
  grpc::Status operator()(const std::shared_ptr<grpc::Channel>& channel,
                          grpc::ClientContext& context) const;

  const std::string& path;  // In the form "/package.Service/Method".
  const google::protobuf::MessageLite& request;
  google::protobuf::MessageLite& response;
};

}  // namespace mainstay::client
