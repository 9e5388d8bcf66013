// Implements the Printer methods for the `lease` commands.
//
// The output copies two quirks of etcdctl. For most lease responses, etcdctl's JSON has the header
// fields at the top level, and its protobuf output contains only the header. The cause is that
// etcd's Go client converts these responses into structs that embed the header.
#include <fmt/format.h>

#include <utility>

#include "base/common/go_text.h"
#include "base/common/json_writer.h"
#include "cmd/session/json.h"
#include "cmd/session/printer.h"

namespace mainstay::cmd {
namespace {

uint64_t AsUnsigned(int64_t id) {
  return static_cast<uint64_t>(id);
}

// Returns an open JSON object that begins with the fields of `header`.
JsonWriter FlatJson(const pb::ResponseHeader& header) {
  return JsonObject(JsonEscapes::kMarshal).AddFieldsOf(ToJson(header));
}

}  // namespace

Printed Printer::LeaseGrant(const pb::LeaseGrantResponse& response) const {
  if (format_ == Format::kJson) {
    JsonWriter json = FlatJson(response.header());
    json.Add("ID", response.id()).Add("TTL", response.ttl()).Add("Error", response.error());
    return {.out = json.Finish() + "\n"};
  }
  const std::string simple = fmt::format("lease {:016x} granted with TTL({}s)\n",
                                         AsUnsigned(response.id()), response.ttl());
  const std::string fields =
      Header(response.header()) +
      fmt::format("\"ID\" : {}\n\"TTL\" : {}\n", LeaseId(response.id()), response.ttl());
  return RenderTexts(response.header(), simple, fields);
}

Printed Printer::LeaseRevoke(int64_t id, const pb::LeaseRevokeResponse& response) const {
  if (format_ == Format::kProtobuf) {
    // etcdctl fails for `lease revoke -w protobuf`. Fail with the same exit code and error text.
    return {.code = 4, .error = "marshal unsupported for type *clientv3.LeaseRevokeResponse"};
  }
  return HeaderOnly(response, response.header(),
                    fmt::format("lease {:016x} revoked\n", AsUnsigned(id)));
}

Printed Printer::LeaseKeepAlive(const pb::LeaseKeepAliveResponse& response) const {
  if (format_ == Format::kJson) {
    JsonWriter json = FlatJson(response.header());
    json.Add("ID", response.id()).Add("TTL", response.ttl());
    return {.out = json.Finish() + "\n"};
  }
  const std::string simple = fmt::format("lease {:016x} keepalived with TTL({})\n",
                                         AsUnsigned(response.id()), response.ttl());
  const std::string fields =
      Header(response.header()) +
      fmt::format("\"ID\" : {}\n\"TTL\" : {}\n", LeaseId(response.id()), response.ttl());
  return RenderTexts(response.header(), simple, fields);
}

Printed Printer::LeaseTimeToLive(const pb::LeaseTimeToLiveResponse& response, bool keys) const {
  if (format_ == Format::kJson) {
    JsonWriter json = FlatJson(response.header());
    json.Add("id", response.id())
        .Add("ttl", response.ttl())
        .Add("granted-ttl", response.grantedttl());
    json.Key("keys").BeginArray();
    for (const std::string& key : response.keys()) {
      json.Value(JsonBytes{key});
    }
    return {.out = json.EndOrNull().Finish() + "\n"};
  }
  const auto simple = [&](LongOutput& out) {
    if (response.grantedttl() == 0 && response.ttl() == -1) {
      out << fmt::format("lease {:016x} already expired\n", AsUnsigned(response.id()));
      return;
    }
    out << fmt::format("lease {:016x} granted with TTL({}s), remaining({}s)",
                       AsUnsigned(response.id()), response.grantedttl(), response.ttl());
    if (keys) {
      out << ", attached keys([";
      for (std::string_view separator; const std::string& key : response.keys()) {
        out << std::exchange(separator, " ") << key;
      }
      out << "])";
    }
    out << "\n";
  };
  const auto fields = [&](LongOutput& out) {
    out << Header(response.header())
        << fmt::format("\"ID\" : {}\n\"TTL\" : {}\n\"GrantedTTL\" : {}\n", LeaseId(response.id()),
                       response.ttl(), response.grantedttl());
    for (const std::string& key : response.keys()) {
      out << "\"Key\" : " << GoQuote(key) << "\n";
    }
  };
  return Render(response.header(), simple, fields);
}

Printed Printer::LeaseList(const pb::LeaseLeasesResponse& response) const {
  if (format_ == Format::kJson) {
    JsonWriter json = FlatJson(response.header());
    json.Key("leases").BeginArray();
    for (const pb::LeaseStatus& lease : response.leases()) {
      json.BeginObject().Add("id", lease.id()).End();
    }
    return {.out = json.Finish() + "\n"};
  }
  std::string simple = fmt::format("found {} leases\n", response.leases_size());
  std::string fields = Header(response.header());
  for (const pb::LeaseStatus& lease : response.leases()) {
    simple += fmt::format("{:016x}\n", AsUnsigned(lease.id()));
    fields += fmt::format("\"ID\" : {}\n", LeaseId(lease.id()));
  }
  return RenderTexts(response.header(), simple, fields);
}

}  // namespace mainstay::cmd
