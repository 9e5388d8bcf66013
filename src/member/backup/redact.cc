#include "member/backup/redact.h"

#include <cstdint>
#include <span>
#include <string>
#include <string_view>

#include "base/common/coding.h"
#include "member/backup/archive.h"
#include "member/datadir/etcd_v2.h"
#include "member/request/entry_codec.h"
#include "member/request/request_kinds.h"

namespace mainstay::backup {
namespace {

using server::RequestKind;

// The field `password` of both AuthUserAddRequest and AuthUserChangePasswordRequest.
constexpr uint32_t kPasswordField = 2;
// No version knows this kind of request, so a replay stops at it with an error.
constexpr uint32_t kUnsupportedKind = 19999;

// An empty read, which has no effect, with the ID and the time of the request that it replaces.
Buffer PlaceholderFor(const server::EntryHeader& header) {
  return server::EncodeEntry({.id = header.id, .wall_time_ns = header.wall_time_ns},
                             static_cast<uint32_t>(RequestKind::kRange), "");
}

// Both messages are canonical and have only length-delimited fields.
std::string WithoutPassword(std::string_view request) {
  std::string out;
  for (WireReader reader(request); reader.Next();) {
    if (reader.field() != kPasswordField) {
      AppendBytesField(&out, reader.field(), reader.bytes());
    }
  }
  return out;
}

// True if the state machine refuses this kind from an anonymous client while authentication is
// enabled. Lease requests, compactions and alarms are checked before they are proposed instead.
bool NeedsUserAtApply(const server::RequestKindInfo& info) {
  return info.kind == RequestKind::kPut || info.kind == RequestKind::kDeleteRange ||
         info.kind == RequestKind::kTxn || info.scope == server::RequestScope::kAuth ||
         info.scope == server::RequestScope::kMigration;
}

// Returns the payload to archive. Clears `*auth_enabled` if the request may disable authentication.
Buffer RedactRequest(std::string_view data, bool* auth_enabled) {
  server::DecodedEntry decoded;
  if (!server::DecodeAnyEntry(data, &decoded)) {
    return PlaceholderFor({});  // The cluster skipped this entry too.
  }
  const server::EntryHeader& header = decoded.header;
  if (!decoded.supported) {
    return server::EncodeEntry(header, kUnsupportedKind, "");
  }
  const server::RequestKindInfo& info = *server::FindRequestKind(decoded.kind);
  // A certificate without a common name gives an auth revision, but no user either.
  const bool anonymous = header.username.empty();
  // A login only creates a token, and tokens are not part of a snapshot.
  if (info.kind == RequestKind::kAuthenticate || info.scope == server::RequestScope::kNothing ||
      (*auth_enabled && anonymous && NeedsUserAtApply(info))) {
    return PlaceholderFor(header);
  }
  if (info.kind == RequestKind::kAuthDisable || info.kind == RequestKind::kMigrate) {
    *auth_enabled = false;
  }
  if (info.kind == RequestKind::kAuthUserAdd || info.kind == RequestKind::kAuthUserChangePassword) {
    return server::EncodeEntry(header, decoded.kind, WithoutPassword(decoded.request));
  }
  return server::EncodeEntry(header, decoded.kind, decoded.request);
}

}  // namespace

bool RedactEntries(std::span<raft::Entry> entries, bool auth_enabled) {
  for (raft::Entry& entry : entries) {
    if (!IsRequest(entry)) {
      continue;
    }
    const Buffer redacted = RedactRequest(entry.data.view(), &auth_enabled);
    if (redacted.view() != entry.data.view()) {
      ReplaceRequest(redacted.view(), &entry);
    }
  }
  return auth_enabled;
}

}  // namespace mainstay::backup
