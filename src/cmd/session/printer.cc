#include "cmd/session/printer.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <google/protobuf/io/zero_copy_stream_impl_lite.h>
#include <google/protobuf/message.h>

#include "base/common/go_text.h"
#include "base/common/json_writer.h"
#include "base/common/text.h"
#include "cmd/session/json.h"
#include "mainstay/client.h"

namespace mainstay::cmd {
namespace {

constexpr std::string_view kFormatNames[] = {"simple", "fields", "json", "protobuf", "table"};

template <class Repeated>
std::string JoinAll(const Repeated& parts, std::string_view separator) {
  return fmt::format("{}", fmt::join(parts.begin(), parts.end(), separator));
}

std::string TypeName(const mvccpb::Event& event) {
  return event.type() == mvccpb::Event::PUT ? "PUT" : "DELETE";
}

std::string Rows(const std::vector<std::vector<std::string>>& rows) {
  std::string out;
  for (const std::vector<std::string>& row : rows) {
    out += Join(row, ", ") + "\n";
  }
  return out;
}

// Appends `message` in protobuf's binary form. Returns false if it exceeds the limit of 2 GiB.
bool WriteEncoded(const google::protobuf::Message& message, LongOutput& out) {
  struct Stream : google::protobuf::io::CopyingOutputStream {
    explicit Stream(LongOutput& to) : output(to) {}
    bool Write(const void* bytes, int size) override {
      output << std::string_view(static_cast<const char*>(bytes), static_cast<size_t>(size));
      return true;
    }
    LongOutput& output;
  } stream(out);
  google::protobuf::io::CopyingOutputStreamAdaptor adaptor(&stream);
  return message.SerializeToZeroCopyStream(&adaptor) && adaptor.Flush();
}

std::string PermissionRange(const authpb::Permission& perm) {
  const std::string& key = perm.key();
  const std::string& end = perm.range_end();
  if (end.empty()) {
    return "\t" + key + "\n";
  }
  const std::string open_end(1, '\0');
  std::string out = end == open_end ? fmt::format("\t[{}, <open ended>", key)
                                    : fmt::format("\t[{}, {})", key, end);
  if (!key.empty() && client::PrefixEnd(key) == end) {
    out += fmt::format(" (prefix {})", key);
  }
  return out + "\n";
}

std::string RoleText(const std::string& role, const pb::AuthRoleGetResponse& response) {
  std::string out = fmt::format("Role {}\n", role);
  for (const auto& [heading, other] : {std::pair("KV Read:\n", authpb::Permission::WRITE),
                                       std::pair("KV Write:\n", authpb::Permission::READ)}) {
    out += heading;
    if (role == "root" && response.perm().empty()) {
      out += "\t[, <open ended>\n";
    }
    for (const authpb::Permission& perm : response.perm()) {
      if (perm.permtype() != other) {
        out += PermissionRange(perm);
      }
    }
  }
  return out;
}

}  // namespace

std::optional<Format> ParseFormat(std::string_view name) {
  for (size_t i = 0; i < std::size(kFormatNames); ++i) {
    if (kFormatNames[i] == name) {
      return static_cast<Format>(i);
    }
  }
  return std::nullopt;
}

Printed Printer::Unsupported() const {
  return {.code = 4,
          .error = fmt::format("{} not supported as output format",
                               kFormatNames[static_cast<size_t>(format_)])};
}

Printed Printer::Render(const google::protobuf::Message& message,
                        const Text& simple,
                        const Text& fields) const {
  LongOutput out(sink_);
  if (format_ == Format::kSimple) {
    simple(out);
  } else if (format_ == Format::kJson) {
    WriteJson(message, out) << "\n";
  } else if (format_ == Format::kProtobuf) {
    if (!WriteEncoded(message, out)) {
      return {.code = 1, .error = "the response is too large for the protobuf format"};
    }
  } else if (format_ == Format::kFields && fields != nullptr) {
    fields(out);
  } else {
    return Unsupported();
  }
  return {.out = out.Finish()};
}

Printed Printer::RenderTexts(const google::protobuf::Message& message,
                             const std::string& simple,
                             const std::string& fields) const {
  return Render(
      message, [&](LongOutput& out) { out << simple; }, [&](LongOutput& out) { out << fields; });
}

std::string Printer::MemberId(uint64_t id) const {
  return hex_ ? fmt::format("{:x}", id) : fmt::format("{}", id);
}

std::string Printer::LeaseId(int64_t id) const {
  return hex_ ? fmt::format("{:016x}", static_cast<uint64_t>(id)) : fmt::format("{}", id);
}

std::string Printer::Header(const pb::ResponseHeader& header) const {
  std::string out = fmt::format("\"ClusterID\" : {}\n\"MemberID\" : {}\n",
                                MemberId(header.cluster_id()), MemberId(header.member_id()));
  if (header.revision() > 0) {
    out += fmt::format("\"Revision\" : {}\n", header.revision());
  }
  return out + fmt::format("\"RaftTerm\" : {}\n", header.raft_term());
}

void Printer::Write(std::string_view prefix, const mvccpb::KeyValue& kv, LongOutput& out) const {
  if (format_ == Format::kFields) {
    const auto add = [&](std::string_view name, std::string_view value) {
      out << "\"" << prefix << name << "\" : " << value << "\n";
    };
    add("Key", GoQuote(kv.key()));
    add("CreateRevision", std::to_string(kv.create_revision()));
    add("ModRevision", std::to_string(kv.mod_revision()));
    add("Version", std::to_string(kv.version()));
    add("Value", GoQuote(kv.value()));
    add("Lease", LeaseId(kv.lease()));
    return;
  }
  const auto add_line = [&](const std::string& bytes) {
    (hex_ ? out << HexEscaped(bytes) : out << bytes) << "\n";
  };
  if (!values_only_) {
    add_line(kv.key());
  }
  add_line(kv.value());
}

void Printer::Write(const pb::RangeResponse& response, LongOutput& out) const {
  const bool fields = format_ == Format::kFields;
  if (fields) {
    out << Header(response.header());
  }
  for (const mvccpb::KeyValue& kv : response.kvs()) {
    Write("", kv, out);
  }
  if (fields) {
    out << fmt::format("\"More\" : {}\n\"Count\" : {}\n", response.more(), response.count());
  }
}

void Printer::Write(const pb::PutResponse& response, LongOutput& out) const {
  out << (format_ == Format::kFields ? Header(response.header()) : "OK\n");
  if (response.has_prev_kv()) {
    Write("Prev", response.prev_kv(), out);
  }
}

void Printer::Write(const pb::DeleteRangeResponse& response, LongOutput& out) const {
  if (format_ == Format::kFields) {
    out << Header(response.header()) << "\"Deleted\" : ";
  }
  out << std::to_string(response.deleted()) << "\n";
  for (const mvccpb::KeyValue& kv : response.prev_kvs()) {
    Write("Prev", kv, out);
  }
}

void Printer::Write(const pb::TxnResponse& response, LongOutput& out) const {
  const bool fields = format_ == Format::kFields;
  if (fields) {
    out << Header(response.header()) << fmt::format("\"Succeeded\" : {}\n", response.succeeded());
  } else {
    out << (response.succeeded() ? "SUCCESS\n" : "FAILURE\n");
  }
  for (const pb::ResponseOp& op : response.responses()) {
    out << (fields ? "" : "\n");
    if (op.has_response_range()) {
      Write(op.response_range(), out);
    } else if (op.has_response_put()) {
      Write(op.response_put(), out);
    } else if (op.has_response_delete_range()) {
      Write(op.response_delete_range(), out);
    } else if (op.has_response_txn()) {
      Write(op.response_txn(), out);
    }
  }
}

template <class Response>
Printed Printer::RenderWritten(const Response& response) const {
  const Text write = [&](LongOutput& out) { Write(response, out); };
  return Render(response, write, write);
}

Printed Printer::Get(const pb::RangeResponse& response) const {
  return RenderWritten(response);
}

Printed Printer::Put(const pb::PutResponse& response) const {
  return RenderWritten(response);
}

Printed Printer::Delete(const pb::DeleteRangeResponse& response) const {
  return RenderWritten(response);
}

Printed Printer::Txn(const pb::TxnResponse& response) const {
  return RenderWritten(response);
}

Printed Printer::Watch(const client::WatchResult& result) const {
  if (format_ == Format::kJson) {
    JsonWriter json = JsonObject(JsonEscapes::kMarshal);
    json.Add("Header", RawJson{ToJson(result.header)}).Key("Events").BeginArray();
    for (const mvccpb::Event& event : result.events) {
      json.Value(RawJson{ToJson(event)});
    }
    json.EndOrNull()
        .Add("CompactRevision", result.compact_revision)
        .Add("Canceled", result.canceled)
        .Add("Created", false)
        .Add("CancelReason", result.cancel_reason);
    return {.out = json.Finish() + "\n"};
  }
  pb::WatchResponse response;
  if (format_ == Format::kProtobuf) {
    *response.mutable_header() = result.header;
    response.set_compact_revision(result.compact_revision);
    response.set_canceled(result.canceled);
    response.mutable_events()->Add(result.events.begin(), result.events.end());
  }
  const Text write = [&](LongOutput& out) {
    const bool fields = format_ == Format::kFields;
    if (fields) {
      out << Header(result.header);
    }
    for (const mvccpb::Event& event : result.events) {
      out << (fields ? "\"Type\" : " : "") << TypeName(event) << "\n";
      if (event.has_prev_kv()) {
        Write("Prev", event.prev_kv(), out);
      }
      Write("", event.kv(), out);
    }
  };
  return Render(response, write, write);
}

Printed Printer::Member(const google::protobuf::Message& response, std::string simple) const {
  if (format_ == Format::kJson && hex_) {
    return {.out = ToJsonWithHexIds(response) + "\n"};
  }
  return Plain(response, std::move(simple));
}

Printed Printer::Plain(const google::protobuf::Message& response, std::string simple) const {
  return Render(response, [&](LongOutput& out) { out << simple; }, nullptr);
}

Printed Printer::HeaderOnly(const google::protobuf::Message& response,
                            const pb::ResponseHeader& header,
                            std::string simple) const {
  return RenderTexts(response, simple, Header(header));
}

Printed Printer::Render(const EndpointResponses& responses) const {
  switch (format_) {
    case Format::kSimple:
      return {.out = Rows(responses.rows)};
    case Format::kTable:
      return {.out = RenderTable(responses.head, responses.rows)};
    case Format::kJson:
      return {.out = JsonWriter(responses.json).EndOrNull().Finish() + "\n"};
    case Format::kFields:
      return {.out = responses.fields};
    default:
      return Unsupported();
  }
}

Printed Printer::MemberList(const pb::MemberListResponse& response) const {
  std::vector<std::vector<std::string>> rows;
  for (const pb::Member& member : response.members()) {
    rows.push_back({fmt::format("{:x}", member.id()),
                    member.name().empty() ? "unstarted" : "started", member.name(),
                    JoinAll(member.peerurls(), ","), JoinAll(member.clienturls(), ","),
                    member.islearner() ? "true" : "false"});
  }
  if (format_ == Format::kTable) {
    return {.out = RenderTable({"ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner"},
                               rows)};
  }
  if (format_ == Format::kJson && hex_) {
    return Member(response, "");
  }
  std::string fields = Header(response.header());
  for (const pb::Member& member : response.members()) {
    fields +=
        fmt::format("\"ID\" : {}\n\"Name\" : {}\n", MemberId(member.id()), GoQuote(member.name()));
    for (const std::string& url : member.peerurls()) {
      fields += fmt::format("\"PeerURL\" : {}\n", GoQuote(url));
    }
    for (const std::string& url : member.clienturls()) {
      fields += fmt::format("\"ClientURL\" : {}\n", GoQuote(url));
    }
    fields += fmt::format("\"IsLearner\" : {}\n\n", member.islearner());
  }
  return RenderTexts(response, Rows(rows), fields);
}

Printed Printer::Alarm(const pb::AlarmResponse& response) const {
  std::string simple;
  std::string fields = Header(response.header());
  for (const pb::AlarmMember& alarm : response.alarms()) {
    const std::string type = pb::AlarmType_Name(alarm.alarm());
    // Imitate protobuf's text format, which omits fields that have their default value.
    simple += alarm.memberid() != 0 ? fmt::format("memberID:{} ", alarm.memberid()) : "";
    simple += alarm.alarm() != pb::NONE ? "alarm:" + type : "";
    simple += "\n";
    fields +=
        fmt::format("\"MemberID\" : {}\n\"AlarmType\" : {}\n\n", MemberId(alarm.memberid()), type);
  }
  return RenderTexts(response, simple, fields);
}

Printed Printer::RoleGet(const std::string& role, const pb::AuthRoleGetResponse& response) const {
  std::string fields = Header(response.header());
  for (const authpb::Permission& perm : response.perm()) {
    fields += fmt::format("\"PermType\" :  {}\n\"Key\" : {}\n\"RangeEnd\" : {}\n",
                          authpb::Permission::Type_Name(perm.permtype()), GoQuote(perm.key()),
                          GoQuote(perm.range_end()));
  }
  return RenderTexts(response, RoleText(role, response), fields);
}

Printed Printer::RoleList(const pb::AuthRoleListResponse& response) const {
  std::string simple;
  std::string fields = Header(response.header()) + "\"Roles\" :";
  for (const std::string& role : response.roles()) {
    simple += role + "\n";
    fields += " " + GoQuote(role);
  }
  return RenderTexts(response, simple, fields + "\n");
}

}  // namespace mainstay::cmd
