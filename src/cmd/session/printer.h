// Printer formats server responses in the output format selected with -w (--write-out). Its output
// matches etcdctl's.
//
// Role        A command passes its response to a Printer method, and passes the result to Print()
//             (session.h). Only the beginning of a long output goes to the Printer's sink first.
// Errors      If a response does not support the selected format, the result has the exit code
//             kExitBadFeature and an error text.
// Threads     A Printer is immutable and therefore thread-safe.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/json_writer.h"
#include "cmd/cli/table.h"
#include "cmd/session/long_output.h"
#include "mainstay/watch.h"
#include "proto/etcdserverpb/rpc.pb.h"

namespace mainstay::cmd {

namespace pb = ::etcdserverpb;

enum class Format { kSimple, kFields, kJson, kProtobuf, kTable };
// Returns the format for a value of -w, or nullopt if the name is unknown.
std::optional<Format> ParseFormat(std::string_view name);

// The formatted output of a command, ready for Print().
struct Printed {
  std::string out{};    // Text for stdout.
  std::string err{};    // Text for stderr.
  int code = 0;         // Exit code.
  std::string error{};  // Error message, printed after "Error: " if `code` is not 0.
};

// The result of `endpoint health` for one endpoint.
struct EndpointHealth {
  std::string endpoint;
  bool healthy = false;
  std::string took;  // Duration of the health check, formatted as in Go.
  std::string error;
};
struct EndpointStatus {
  std::string endpoint;
  pb::StatusResponse status;
};
struct EndpointHash {
  std::string endpoint;
  pb::HashKVResponse hash;
};

// Formats responses. Each public method formats the response of the command that it is named after.
class Printer {
 public:
  // `hex` is the value of --hex. If `values_only` is true, the simple format omits keys.
  // Without a `sink`, each result holds the whole output.
  Printer(Format format, bool hex, bool values_only = false, LongOutput::Sink sink = nullptr)
      : format_(format), hex_(hex), values_only_(values_only), sink_(sink) {}
  Format format() const { return format_; }

  Printed Get(const pb::RangeResponse& response) const;
  Printed Put(const pb::PutResponse& response) const;
  Printed Delete(const pb::DeleteRangeResponse& response) const;
  Printed Txn(const pb::TxnResponse& response) const;
  Printed Watch(const client::WatchResult& result) const;

  Printed LeaseGrant(const pb::LeaseGrantResponse& response) const;
  Printed LeaseRevoke(int64_t id, const pb::LeaseRevokeResponse& response) const;
  Printed LeaseKeepAlive(const pb::LeaseKeepAliveResponse& response) const;
  Printed LeaseTimeToLive(const pb::LeaseTimeToLiveResponse& response, bool keys) const;
  Printed LeaseList(const pb::LeaseLeasesResponse& response) const;

  Printed MemberList(const pb::MemberListResponse& response) const;
  // Formats the response to a membership change. `simple` is the text for `-w simple`. With --hex,
  // the JSON format shows the IDs in hexadecimal.
  Printed Member(const google::protobuf::Message& response, std::string simple) const;
  // Formats a response that does not support `-w fields`. `simple` is the text for `-w simple`.
  Printed Plain(const google::protobuf::Message& response, std::string simple) const;
  // Formats a response for which `-w fields` prints only the header. `simple` is the text for `-w
  // simple`.
  Printed HeaderOnly(const google::protobuf::Message& response,
                     const pb::ResponseHeader& header,
                     std::string simple) const;
  Printed Alarm(const pb::AlarmResponse& response) const;
  Printed Health(const std::vector<EndpointHealth>& endpoints) const;
  Printed Statuses(const std::vector<EndpointStatus>& endpoints) const;
  Printed Hashes(const std::vector<EndpointHash>& endpoints) const;
  Printed RoleGet(const std::string& role, const pb::AuthRoleGetResponse& response) const;
  Printed RoleList(const pb::AuthRoleListResponse& response) const;

 private:
  using Text = std::function<void(LongOutput&)>;
  // Formats `message` in the selected format. `simple` and `fields` produce the text for those two
  // formats. `fields` is null if the response does not support `-w fields`.
  Printed Render(const google::protobuf::Message& message,
                 const Text& simple,
                 const Text& fields) const;
  // Like Render(), for a response whose texts are cheap enough to produce in any case.
  Printed RenderTexts(const google::protobuf::Message& message,
                      const std::string& simple,
                      const std::string& fields) const;
  Printed Unsupported() const;
  std::string Header(const pb::ResponseHeader& header) const;
  std::string LeaseId(int64_t id) const;
  std::string MemberId(uint64_t id) const;
  // These append to `out` in the fields format if that is selected, and otherwise in the simple one.
  // `prefix` precedes the names of the fields.
  void Write(std::string_view prefix, const mvccpb::KeyValue& kv, LongOutput& out) const;
  void Write(const pb::RangeResponse& response, LongOutput& out) const;
  void Write(const pb::PutResponse& response, LongOutput& out) const;
  void Write(const pb::DeleteRangeResponse& response, LongOutput& out) const;
  void Write(const pb::TxnResponse& response, LongOutput& out) const;
  // Formats a response for which there is a Write() method.
  template <class Response>
  Printed RenderWritten(const Response& response) const;
  std::string StatusFields(const EndpointStatus& endpoint) const;
  // The responses of several endpoints, prepared for every supported output format.
  struct EndpointResponses {
    std::vector<std::string> head;
    std::vector<std::vector<std::string>> rows{};
    JsonWriter json = JsonArray(JsonEscapes::kMarshal);
    std::string fields{};
  };
  Printed Render(const EndpointResponses& responses) const;

  Format format_;
  bool hex_;
  bool values_only_;
  LongOutput::Sink sink_;
};

}  // namespace mainstay::cmd
