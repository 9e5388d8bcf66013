// Tests the removal of secrets from archived Raft entries.
#include "backup/format/redact.h"

#include <string>
#include <utility>
#include <vector>

#include "gmock/gmock.h"
#include "gtest/gtest.h"

#include "member/request/entry_codec.h"
#include "member/request/request_kinds.h"
#include "tests/unit/backup/archive_fixture.h"

namespace mainstay::backup {
namespace {

using member::RequestKind;
using ::testing::HasSubstr;
using ::testing::Not;

raft::Entry RawEntry(std::string_view data) {
  return {.term = Term(1), .index = Index(1), .data = Buffer::Copy(data)};
}

raft::Entry RequestEntry(RequestKind kind, std::string_view request, std::string_view user = "") {
  const member::EntryHeader header{
      .id = 7, .username = user, .auth_revision = user.empty() ? 0u : 3u, .wall_time_ns = 9};
  return RawEntry(member::EncodeEntry(header, static_cast<uint32_t>(kind), request).view());
}

TEST(BackupRedactionTest, RemovesSecretsAndKeepsFingerprints) {
  const raft::Entry put = RequestEntry(RequestKind::kPut, Field(1, "key"));
  const std::string put_bytes(put.data.view());
  const raft::Entry change = RequestEntry(RequestKind::kAuthUserChangePassword,
                                          Field(1, "u") + Field(2, "secret") + Field(3, "hash"));
  const std::vector<std::pair<raft::Entry, std::string>> requests_left = {
      {RequestEntry(RequestKind::kAuthenticate, Field(1, "u") + Field(3, "secret")), ""},
      {RequestEntry(RequestKind::kAuthenticate, Field(1, "u") + Field(2, "secret")), ""},
      {RequestEntry(RequestKind::kAuthUserAdd, Field(1, "u") + Field(2, "secret") + Field(3, "")),
       Field(1, "u") + Field(3, "")},
      {change, Field(1, "u") + Field(3, "hash")},
      {RequestEntry(RequestKind::kRange, Field(1, "secret")), ""},
      {RequestEntry(RequestKind::kPut, Field(1, "key") + Field(99, "secret")), Field(1, "key")},
      {RawEntry(put_bytes + Field(30000, "secret")), Field(1, "key")},
      // The secret is inside the entry's header.
      {RawEntry(put_bytes + Field(100, Field(9, "secret"))), Field(1, "key")},
      // The secret is in a second request in the same entry.
      {RawEntry(put_bytes + Field(1012, Field(3, "secret"))), Field(1, "key")},
      {RawEntry("secret, and not a request"), ""}};
  for (const auto& [original, request] : requests_left) {
    raft::Entry entry = original;
    RedactEntries({&entry, 1}, false);
    EXPECT_THAT(entry.data.view(), Not(HasSubstr("secret")));
    EXPECT_EQ(Advance({}, {&entry, 1}), Advance({}, {&original, 1}));
    member::DecodedEntry decoded;
    ASSERT_TRUE(member::DecodeEntry(entry.data.view(), &decoded));
    EXPECT_EQ(decoded.request, request);
  }
  raft::Entry unchanged = put;
  RedactEntries({&unchanged, 1}, false);
  EXPECT_EQ(unchanged, put);
}

TEST(BackupRedactionTest, RemovesAnonymousWritesOnlyWhileAuthIsKnownToBeEnabled) {
  const raft::Entry put = RequestEntry(RequestKind::kPut, Field(1, "key"));
  const std::vector<raft::Entry> originals = {
      put, RequestEntry(RequestKind::kAuthDisable, ""), put,
      RequestEntry(RequestKind::kPut, Field(1, "key"), "root"),
      // This lease revocation has no user name, but it must stay in the archived WAL. An etcd 3.5
      // leader revokes expired leases without a user name, and the cluster applies those entries.
      RequestEntry(RequestKind::kLeaseRevoke, "\x08\x01"),
      RequestEntry(RequestKind::kAuthDisable, "", "root"), put};
  std::vector<raft::Entry> entries = originals;
  EXPECT_FALSE(RedactEntries(entries, true));
  for (size_t i = 0; i < entries.size(); ++i) {
    EXPECT_EQ(entries[i] == originals[i], i > 2) << i;
  }
  EXPECT_THAT(entries[2].data.view(), Not(HasSubstr("key")));
  // A client certificate without a common name produces a put with an auth revision but no user
  // name. The cluster rejects that put as anonymous, so its content must be removed before the
  // entry is archived.
  raft::Entry nameless =
      RawEntry(member::EncodeEntry({.id = 7, .auth_revision = 3},
                                   static_cast<uint32_t>(RequestKind::kPut), Field(1, "key"))
                   .view());
  RedactEntries({&nameless, 1}, true);
  EXPECT_THAT(nameless.data.view(), Not(HasSubstr("key")));
}

}  // namespace
}  // namespace mainstay::backup
