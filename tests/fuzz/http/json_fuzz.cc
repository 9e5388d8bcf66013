// Fuzzes the JSON transcoding of the HTTP gateway. No input may crash it, and a message decoded
// from JSON must survive a round trip through JSON unchanged.
//
// The first input byte selects how the input is used: as raw JSON, as JSON assembled from tokens,
// as a protobuf message, as a query string, or as a body with several documents. The second byte
// selects the message type.
#include <algorithm>
#include <cstdlib>
#include <string>
#include <vector>

#include "api/http/json.h"
#include "api/http/json_scan.h"
#include "api/http/query.h"
#include "tests/support/protobuf_log.h"

namespace mainstay::http {
namespace {

constexpr std::string_view kTypes[] = {
    "etcdserverpb.RangeRequest",
    "etcdserverpb.PutRequest",
    "etcdserverpb.DeleteRangeRequest",
    "etcdserverpb.TxnRequest",
    "etcdserverpb.CompactionRequest",
    "etcdserverpb.WatchRequest",
    "etcdserverpb.LeaseGrantRequest",
    "etcdserverpb.AlarmRequest",
    "etcdserverpb.MemberAddRequest",
    "etcdserverpb.AuthRoleGrantPermissionRequest",
    "etcdserverpb.AuthUserAddRequest",
    "etcdserverpb.DowngradeRequest",
    "v3lockpb.LockRequest",
    "v3electionpb.ProclaimRequest",
    "etcdserverpb.RangeResponse",
    "etcdserverpb.TxnResponse",
    "etcdserverpb.WatchResponse",
    "etcdserverpb.MemberListResponse",
};
constexpr size_t kDocumentMax = 256;

// Builds JSON by replacing each small byte value with a token. The fuzzer would need hours to
// discover these tokens by itself.
std::string Compose(std::string_view program) {
  static constexpr std::string_view kTokens[] = {
      "{",
      "}",
      "[",
      "]",
      ",",
      ":",
      "\"",
      "null",
      "true",
      "false",
      "0",
      "-1",
      "1e3",
      "1.5",
      "\"18446744073709551615\"",
      "\"-9223372036854775808\"",
      "9223372036854775807",
      "\"Zm9v\"",
      "\"_-8\"",
      "\"AA==\"",
      "\"\\u0000\"",
      "\"\\ud83d\\ude00\"",
      "\"\\ud83d\"",
      "\"NaN\"",
      "{}",
      "[]",
      "\"key\":",
      "\"range_end\":",
      "\"rangeEnd\":",
      "\"limit\":",
      "\"sort_order\":",
      "\"DESCEND\"",
      "\"value\":",
      "\"lease\":",
      "\"compare\":[{",
      "\"success\":[{",
      "\"failure\":[{",
      "\"request_txn\":{",
      "\"request_put\":{",
      "\"requestRange\":{",
      "\"create_request\":{",
      "\"filters\":[",
      "\"NOPUT\"",
      "\"cancel_request\":{",
      "\"progress_request\":{",
      "\"perm\":{",
      "\"permType\":",
      "\"READWRITE\"",
      "\"name\":",
      "\"options\":{",
      "\"no_password\":",
      "\"peerURLs\":",
      "\"ID\":",
      "\"TTL\":",
      "\"action\":",
      "\"alarm\":",
      "\"kvs\":[{",
      "\"header\":{",
      "\"events\":[{",
      "\"kv\":{",
      "}]",
      "}}",
      "\"target\":",
      "\"version\":",
      "\"result\":",
      "\"GREATER\"",
      "\"prev_kv\":",
      "\"revision\":",
  };
  std::string out;
  for (const char c : program) {
    const auto byte = static_cast<unsigned char>(c);
    if (byte < std::size(kTokens)) {
      out += kTokens[byte];
    } else {
      out += static_cast<char>(byte - std::size(kTokens));
    }
  }
  return out;
}

void Transcode(std::string_view type, std::string_view json) {
  const StatusOr<std::string> bytes = JsonToBytes(type, json);
  if (!bytes.ok()) {
    return;
  }
  const StatusOr<std::string> printed = BytesToJson(type, *bytes);
  if (!printed.ok()) {
    std::abort();
  }
  const StatusOr<std::string> again = JsonToBytes(type, *printed);
  if (!again.ok() || *again != *bytes) {
    std::abort();
  }
}

std::vector<std::string> Split(std::string_view body, size_t chunk) {
  DocumentSplitter splitter(kDocumentMax);
  std::vector<std::string> out;
  while (!body.empty() && !splitter.too_long()) {
    splitter.Add(body.substr(0, chunk));
    body.remove_prefix(std::min(chunk, body.size()));
    while (auto document = splitter.Next()) {
      out.push_back(*std::move(document));
    }
  }
  return out;
}

}  // namespace
}  // namespace mainstay::http

// Silences protobuf, which logs every rejected input to stderr.
extern "C" int LLVMFuzzerInitialize(int*, char***) {
  mainstay::SilenceProtobufLog();
  return 0;
}

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace mainstay::http;  // NOLINT: the entry point is outside the namespace.
  if (size < 2) {
    return 0;
  }
  const std::string_view type = kTypes[data[1] % std::size(kTypes)];
  const std::string_view rest(reinterpret_cast<const char*>(data) + 2, size - 2);
  switch (data[0] % 5) {
    case 0:
      Transcode(type, rest);
      break;
    case 1:
      Transcode(type, Compose(rest));
      break;
    case 2:
      // Converting arbitrary bytes to JSON may fail, but must not crash.
      if (const auto json = BytesToJson(type, rest); json.ok()) {
        JsonToBytes(type, *json).status().IgnoreError();
      }
      break;
    case 3:
      if (const Query query(rest); query.Has("a") == query.All("a").empty()) {
        std::abort();
      }
      break;
    default: {
      const std::vector<std::string> whole = Split(rest, rest.size() + 1);
      const std::vector<std::string> cut = Split(rest, data[1] % 16 + size_t{1});
      // Reading the body in small chunks must give the same documents as reading it all at once.
      // The chunked read may return fewer documents, because it can detect an oversized document
      // and stop earlier.
      if (cut.size() > whole.size() || !std::equal(cut.begin(), cut.end(), whole.begin())) {
        std::abort();
      }
    }
  }
  return 0;
}
