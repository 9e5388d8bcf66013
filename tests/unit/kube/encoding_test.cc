// Tests compressed objects and unknown encodings.
#include "kube/encoding.h"

#include <gtest/gtest.h>

#include "kube/layout.h"
#include "kube/objects.h"
#include "tests/support/kube_frames.h"

namespace mainstay::kube {
namespace {

using testing::DeflatedBody;
using testing::KubeCompressed;
using testing::KubeFrame;

std::string PaddedObject(bool terminating, size_t annotation_bytes, size_t spec_bytes) {
  std::string metadata, object, value(kProtobufMagic);
  AppendBytesField(&metadata, 5, "u");
  AppendVarintField(&metadata, 7, 300);
  AppendBytesField(&metadata, terminating ? 9 : 8, "\x08\x01");
  if (annotation_bytes > 0) {
    AppendBytesField(&metadata, 12, std::string(annotation_bytes, 'a'));
  }
  AppendBytesField(&object, 1, metadata);
  AppendBytesField(&object, 2, std::string(spec_bytes, 's'));
  AppendBytesField(&value, 1, "type");
  AppendBytesField(&value, 2, object);
  return value;
}

std::string PaddedJson(bool terminating, size_t annotation_bytes, size_t spec_bytes) {
  return R"({"apiVersion":"v1","metadata":{"annotations":{"a":")" +
         std::string(annotation_bytes, 'a') +
         (terminating ? R"("},"deletionTimestamp":"2026")" : "\"}") + R"(,"uid":"u"},"spec":")" +
         std::string(spec_bytes, 's') + "\"}";
}

TEST(EncodingTest, AFrameMeansTheSameAsItsContent) {
  for (const bool ends : {false, true}) {
    for (const std::string& plain :
         {PaddedObject(ends, 0, 9), PaddedObject(ends, 0, 1 << 20), PaddedObject(ends, 1 << 18, 9),
          PaddedJson(ends, 0, 9), PaddedJson(ends, 9, 1 << 18)}) {
      for (const std::string& frame : {KubeCompressed(plain), KubeFrame(0, plain)}) {
        EXPECT_EQ(MayBeTerminatingObject(frame), ends);
        EXPECT_EQ(ReadObjectMetadata(frame).terminating, ends);
        EXPECT_EQ(ReadObjectMetadata(frame).uid, "u");
        EXPECT_TRUE(ObjectFieldAt(frame, {2}) == ObjectFieldAt(plain, {2}));
      }
    }
  }
}

TEST(EncodingTest, TheQuickCheckGivesUpInsteadOfDecompressingMuch) {
  const std::string frame = KubeCompressed(PaddedJson(false, 1 << 18, 0));
  EXPECT_TRUE(MayBeTerminatingObject(frame));
  EXPECT_FALSE(ReadObjectMetadata(frame).terminating);
}

TEST(EncodingTest, BombsAndUnknownEncodingsAreOpaqueObjects) {
  const std::string plain = PaddedObject(false, 0, 9);
  const std::string body = DeflatedBody(plain, plain.size());
  std::string empty_blocks = body, damaged = KubeCompressed(plain), encoded = plain;
  for (int i = 0; i < 100; ++i) {
    empty_blocks.insert(1, "\0\0\0\xff\xff", 5);
  }
  damaged[5] ^= 1;
  AppendBytesField(&encoded, 3, "gzip");
  for (const std::string& value :
       {KubeCompressed(PaddedObject(false, 0, kPlainBytesMax)),
        KubeFrame(1, DeflatedBody(plain, 9)), KubeFrame(1, DeflatedBody(plain, 99)),
        KubeFrame(1, empty_blocks), KubeFrame(1, body + "x"), KubeFrame(2, body),
        KubeCompressed(KubeCompressed(plain)), KubeCompressed("new"), damaged, damaged.substr(0, 6),
        encoded, "k8s:zstd:" + body, "k8s\x01" + body}) {
    const ObjectMetadata metadata = ReadObjectMetadata(value);
    EXPECT_TRUE(metadata.is_object && metadata.opaque && MayBeTerminatingObject(value))
        << Hex(value);
  }
}

TEST(EncodingTest, ValuesOfOtherApplicationsAreNoDeletionSteps) {
  for (const std::string& value : {std::string(), std::string(20, '\0'), std::string("k8s-prod"),
                                   std::string("k8s:prod:eu\n"), std::string("\xff\x01")}) {
    EXPECT_FALSE(MayBeTerminatingObject(value) || ReadObjectMetadata(value).is_object);
  }
}

TEST(EncodingTest, CompressionDoesNotDisguiseAnObjectAsAServersLease) {
  EXPECT_EQ(Layout().ProtectionOf("/registry/secrets/masterleases/a",
                                  KubeCompressed(PaddedObject(false, 0, 1024))),
            Protection::kNone);
}

}  // namespace
}  // namespace mainstay::kube
