// Tests the errors for the responses that S3 servers send when they refuse a request.
#include "objstore/s3_errors.h"

#include <map>
#include <string>

#include "gmock/gmock.h"
#include "gtest/gtest.h"

namespace mainstay::objstore {
namespace {

class S3ErrorsTest : public ::testing::Test {
 protected:
  // Returns the error for a response with this HTTP status, error code and further XML elements.
  std::string Explain(int status, const std::string& code, const std::string& elements = "") {
    const fetch::HttpResponse response{
        status, headers_,
        code.empty() ? "" : "<Error><Code>" + code + "</Code>" + elements + "</Error>"};
    return ExplainS3Failure({url_, request_, response, identity_, "us-east-1", WallTime(0)})
        .status.ToString();
  }

  TargetUrl url_;
  S3Request request_{.method = "DELETE"};
  std::map<std::string, std::string> headers_;
  const AwsIdentity identity_{{"KEYID", "secret", "0123456789/abcdefghij+ABCDEFGHIJ"}, "the file"};
};

TEST_F(S3ErrorsTest, ADenialNamesTheMissingPermission) {
  EXPECT_EQ(Explain(403, "AccessDenied", "<Message>Access Denied</Message>"),
            "PERMISSION_DENIED: HTTP 403 AccessDenied (Access Denied); check that the credentials "
            "from the file have the permission s3:DeleteObject");
  request_.query = {{"uploadId", "1"}};
  EXPECT_THAT(Explain(403, ""), ::testing::EndsWith("s3:AbortMultipartUpload"));
  request_.method = "POST";
  EXPECT_THAT(Explain(403, ""), ::testing::HasSubstr("s3:PutObject, and add sse="));
  url_.sse = "aws:kms";
  EXPECT_THAT(Explain(403, ""), ::testing::HasSubstr("s3:PutObject, and kms:GenerateDataKey"));
  request_.method = "PUT";
  EXPECT_THAT(Explain(403, ""), ::testing::EndsWith("the bucket's default encryption"));
}

TEST_F(S3ErrorsTest, AWrongAddressIsNoMissingPermission) {
  using ::testing::HasSubstr;
  EXPECT_EQ(
      Explain(400, "AuthorizationHeaderMalformed", "<Region>eu-west-1</Region>"),
      "FAILED_PRECONDITION: HTTP 400 AuthorizationHeaderMalformed; the bucket is in the region "
      "eu-west-1, not in us-east-1: add region=eu-west-1 to the backup URL");
  EXPECT_THAT(Explain(301, "PermanentRedirect", "<Endpoint>b.s3.test</Endpoint>"),
              HasSubstr("the bucket is at b.s3.test"));
  EXPECT_THAT(Explain(404, "NoSuchKey", "<Region>other</Region>"),
              ::testing::StartsWith("NOT_FOUND"));
  EXPECT_THAT(Explain(404, "NoSuchBucket"), HasSubstr("UNKNOWN: HTTP 404 NoSuchBucket; create"));
  EXPECT_THAT(Explain(403, "SecondLevelDomainForbidden"), HasSubstr("add addressing=virtual"));
  headers_["location"] = "https://s3.test/b?signature=1";
  EXPECT_THAT(Explain(307, ""), HasSubstr("redirects to \"https://s3.test/b\""));
  headers_["x-amz-bucket-region"] = "ap-south-1";
  EXPECT_THAT(Explain(301, ""), HasSubstr("add region=ap-south-1"));
}

TEST_F(S3ErrorsTest, ClockSkewShowsBothTimes) {
  EXPECT_THAT(
      Explain(403, "RequestTimeTooSkewed", "<ServerTime>2026-01-01T00:00:00Z</ServerTime>"),
      ::testing::HasSubstr("time is 1970-01-01T00:00:00.000Z and the server's is 2026-01-01"));
}

TEST_F(S3ErrorsTest, OnlyTransientErrorsAreUnavailable) {
  using ::testing::StartsWith;
  EXPECT_THAT(Explain(503, "SlowDown"), StartsWith("UNAVAILABLE"));
  EXPECT_THAT(Explain(429, ""), StartsWith("UNAVAILABLE"));
  EXPECT_THAT(Explain(501, "NotImplemented"), StartsWith("UNKNOWN"));
  EXPECT_THAT(Explain(400, "ExpiredToken"), StartsWith("PERMISSION_DENIED"));
  EXPECT_THAT(Explain(403, "QuotaExceeded"), StartsWith("RESOURCE_EXHAUSTED"));
  EXPECT_THAT(Explain(403, "RetentionPolicyNotMet"), StartsWith("ALREADY_EXISTS"));
}

TEST_F(S3ErrorsTest, TheServersTextIsBoundedAndHasNoCredentials) {
  request_.headers["authorization"] = "AWS4-HMAC-SHA256 Signature=5f5f";
  EXPECT_EQ(Explain(400, "KEYID",
                    "<Message>a\nsecret, 89/abcdefghij+AB, 89%2Fabcdefghij%2BAB, 5f5f</Message>"),
            "UNKNOWN: HTTP 400 (hidden) (a (hidden), (hidden), (hidden), (hidden))");
  // The secret straddles the limit.
  const std::string filler(kServerTextBytesMax - 3, 'x');
  EXPECT_EQ(Explain(400, "Bad", "<Message>" + filler + "secret" + filler + "</Message>"),
            "UNKNOWN: HTTP 400 Bad (" + filler + "(hi...)");
}

}  // namespace
}  // namespace mainstay::objstore
