// Turns an error response of an S3 server into a Status that tells the operator what to do.
//
// Threads     The functions are thread-safe.
// Sources     "Error responses" and "Required permissions for Amazon S3 API operations" in Amazon's
//             documentation of S3.
#pragma once

#include <string>
#include <string_view>

#include "base/common/status.h"
#include "base/fetch/http_client.h"
#include "objstore/aws_credentials.h"
#include "objstore/s3_protocol.h"
#include "objstore/target.h"

namespace mainstay::objstore {

// An operation of the S3 API, such as PutObject, and the IAM permission that it needs.
struct S3Operation {
  std::string_view name, permission;
};
// Returns the operation that `request` performs.
S3Operation OperationOf(const S3Request& request);

// A request that the server has refused.
struct S3Failure {
  const TargetUrl& url;
  const S3Request& request;  // As it was sent, with its signature.
  const fetch::HttpResponse& response;
  const AwsIdentity& identity;
  std::string_view region;  // The region for which the request was signed.
  WallTime now;
};

struct S3Error {
  // Has one of the codes that target.h lists. The message contains the HTTP status, the server's
  // code and message, and the next step if one is known. It contains no credentials.
  Status status;
  // True if the server may accept the request with newer temporary credentials.
  bool needs_new_credentials = false;
};
// Interprets the response in `failure`.
S3Error ExplainS3Failure(const S3Failure& failure);

}  // namespace mainstay::objstore
