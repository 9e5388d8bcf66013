// Implements the Printer methods for `endpoint health`, `endpoint status` and `endpoint hashkv`,
// which print one result for each endpoint.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/common/go_text.h"
#include "cmd/session/json.h"
#include "cmd/session/printer.h"

namespace mainstay::cmd {
namespace {

std::vector<std::string> StatusRow(const EndpointStatus& endpoint) {
  const pb::StatusResponse& s = endpoint.status;
  const int64_t used = s.dbsize() > 0 ? s.dbsizeinuse() * 100 / s.dbsize() : 100;
  return {endpoint.endpoint,
          fmt::format("{:x}", s.header().member_id()),
          s.version(),
          s.storageversion(),
          HumanBytes(static_cast<uint64_t>(s.dbsize())),
          HumanBytes(static_cast<uint64_t>(s.dbsizeinuse())),
          fmt::format("{}%", 100 - used),
          HumanBytes(static_cast<uint64_t>(s.dbsizequota())),
          fmt::format("{}", s.leader() == s.header().member_id()),
          fmt::format("{}", s.islearner()),
          fmt::format("{}", s.raftterm()),
          fmt::format("{}", s.raftindex()),
          fmt::format("{}", s.raftappliedindex()),
          fmt::format("{}", fmt::join(s.errors().begin(), s.errors().end(), ", ")),
          s.downgradeinfo().targetversion(),
          fmt::format("{}", s.downgradeinfo().enabled())};
}

}  // namespace

Printed Printer::Health(const std::vector<EndpointHealth>& endpoints) const {
  EndpointResponses responses{.head = {"endpoint", "health", "took", "error"}};
  Printed simple;
  for (const EndpointHealth& e : endpoints) {
    responses.rows.push_back({e.endpoint, e.healthy ? "true" : "false", e.took, e.error});
    responses.json.BeginObject()
        .Add("endpoint", e.endpoint)
        .Add("health", e.healthy)
        .Add("took", e.took)
        .AddIfSet("error", e.error)
        .End();
    responses.fields +=
        fmt::format("\"Endpoint\" : {}\n\"Health\" : {}\n\"Took\" : {}\n\"Error\" : {}\n\n",
                    GoQuote(e.endpoint), e.healthy, e.took, e.error);
    if (e.error.empty()) {
      simple.out += fmt::format("{} is healthy: successfully committed proposal: took = {}\n",
                                e.endpoint, e.took);
    } else {
      simple.err +=
          fmt::format("{} is unhealthy: failed to commit proposal: {}\n", e.endpoint, e.error);
    }
  }
  return format_ == Format::kSimple ? simple : Render(responses);
}

std::string Printer::StatusFields(const EndpointStatus& endpoint) const {
  const pb::StatusResponse& s = endpoint.status;
  std::string out = Header(s.header());
  const auto add = [&](std::string_view name, const std::string& value) {
    out += fmt::format("\"{}\" : {}\n", name, value);
  };
  add("Version", GoQuote(s.version()));
  add("StorageVersion", GoQuote(s.storageversion()));
  add("DBSize", std::to_string(s.dbsize()));
  add("DBSizeInUse", std::to_string(s.dbsizeinuse()));
  add("DBSizeQuota", std::to_string(s.dbsizequota()));
  add("Leader", std::to_string(s.leader()));
  add("IsLearner", fmt::format("{}", s.islearner()));
  add("RaftIndex", std::to_string(s.raftindex()));
  // RaftTerm is omitted here because Header() has printed it. etcdctl does the same since 3.7.2.
  add("RaftAppliedIndex", std::to_string(s.raftappliedindex()));
  add("Errors", fmt::format("[{}]", fmt::join(s.errors().begin(), s.errors().end(), " ")));
  add("Endpoint", GoQuote(endpoint.endpoint));
  add("DowngradeTargetVersion", GoQuote(s.downgradeinfo().targetversion()));
  add("DowngradeEnabled", fmt::format("{}", s.downgradeinfo().enabled()));
  return out + "\n";
}

Printed Printer::Statuses(const std::vector<EndpointStatus>& endpoints) const {
  EndpointResponses responses{.head = {"endpoint", "ID", "version", "storage version", "db size",
                                       "in use", "percentage not in use", "quota", "is leader",
                                       "is learner", "raft term", "raft index",
                                       "raft applied index", "errors", "downgrade target version",
                                       "downgrade enabled"}};
  for (const EndpointStatus& e : endpoints) {
    responses.rows.push_back(StatusRow(e));
    if (format_ == Format::kJson) {  // ToJson() first builds protobuf's descriptors, which is slow.
      responses.json.BeginObject()
          .Add("Endpoint", e.endpoint)
          .Add("Status", RawJson{ToJson(e.status)})
          .End();
    }
    responses.fields += StatusFields(e);
  }
  return Render(responses);
}

Printed Printer::Hashes(const std::vector<EndpointHash>& endpoints) const {
  EndpointResponses responses{.head = {"endpoint", "hash", "hash_revision"}};
  for (const EndpointHash& e : endpoints) {
    responses.rows.push_back(
        {e.endpoint, std::to_string(e.hash.hash()), std::to_string(e.hash.hash_revision())});
    if (format_ == Format::kJson) {
      responses.json.BeginObject()
          .Add("Endpoint", e.endpoint)
          .Add("HashKV", RawJson{ToJson(e.hash)})
          .End();
    }
    responses.fields += Header(e.hash.header());
    responses.fields += fmt::format("\"Endpoint\" : {}\n\"Hash\" : {}\n\"HashRevision\" : {}\n\n",
                                    GoQuote(e.endpoint), e.hash.hash(), e.hash.hash_revision());
  }
  return Render(responses);
}

}  // namespace mainstay::cmd
