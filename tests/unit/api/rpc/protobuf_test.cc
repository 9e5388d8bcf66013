// Tests that ResponseHeader covers its message in the .proto file. The test names no field, so it
// also applies to fields that are added later.
#include "api/rpc/protobuf.h"

#include <gtest/gtest.h>

#include <array>
#include <bit>
#include <numeric>
#include <string>

#include "base/common/response_header.h"

namespace mainstay::api {
namespace {

TEST(ResponseHeaderTest, EveryFieldOfTheDescriptorIsEncoded) {
  // Give every field a value of the greatest encoded size.
  std::array<uint8_t, sizeof(ResponseHeader)> filled{};
  std::iota(filled.begin(), filled.end(), uint8_t{0x80});
  const auto header = std::bit_cast<ResponseHeader>(filled);
  ASSERT_LE(HeaderFieldSize(header), kHeaderFieldBytesMax);

  etcdserverpb::PutResponse response;
  FillHeader(response.mutable_header(), header);
  const google::protobuf::Descriptor& type = *etcdserverpb::ResponseHeader::descriptor();
  for (int i = 0; i < type.field_count(); ++i) {
    EXPECT_TRUE(
        etcdserverpb::ResponseHeader::GetReflection()->HasField(response.header(), type.field(i)))
        << "ResponseHeader::ForEachField() lacks " << type.field(i)->name();
  }

  std::string bytes(HeaderFieldSize(header), '\0');
  EXPECT_EQ(PutHeaderField(bytes.data(), header) - bytes.data(), std::ssize(bytes));
  response.DiscardUnknownFields();
  EXPECT_EQ(bytes, response.SerializeAsString());
}

}  // namespace
}  // namespace mainstay::api
