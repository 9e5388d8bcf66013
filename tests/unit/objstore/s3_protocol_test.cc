// Tests the signatures of S3 requests and the parsing of responses.

#include "objstore/s3_protocol.h"

#include "gmock/gmock.h"
#include "gtest/gtest.h"

#include "base/common/time_text.h"

namespace mainstay::objstore {
namespace {

using ::testing::HasSubstr;

// The request and its signature are the "GET Bucket Lifecycle" example in the S3 API reference.
TEST(S3ProtocolTest, SignsAsAmazonDocuments) {
  S3Request request{.path = "/",
                    .query = {{"lifecycle", ""}},
                    .headers = {{"host", "examplebucket.s3.amazonaws.com"}}};
  EXPECT_EQ(SignS3Request({"id", "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"}, "us-east-1",
                          *ParseTimeText("2013-05-24T00:00:00Z"), &request),
            "/?lifecycle=");
  EXPECT_THAT(request.headers["authorization"],
              HasSubstr("fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543"));
}

TEST(S3ProtocolTest, XmlEntitiesCannotBeDeclared) {
  EXPECT_EQ(ParseXml("<a><b>x&amp;y</b></a>")->First("/a/b"), "x&y");
  EXPECT_FALSE(ParseXml("<!DOCTYPE a [<!ENTITY e 'x'>]><a>&e;</a>").ok());
}

}  // namespace
}  // namespace mainstay::objstore
