#include "cmd/ctl/console/key_change.h"

#include "base/common/json_writer.h"
#include "client/admin_client.h"
#include "cmd/ctl/inspect/value_diff.h"
#include "kube/encoding.h"
#include "kube/fields.h"
#include "proto/mainstay/history.pb.h"

namespace mainstay::cmd {
namespace {

constexpr size_t kConsoleDiffBytesMax = 128 << 10;
constexpr size_t kConsoleSummaryColumns = 60;

std::string NoKeyChange(std::string_view reason) {
  return JsonObject().Add("diff", reason).Finish();
}

// Returns the value that the write history.revisions(index) left, or "" if it left none.
StatusOr<std::string> ValueLeftBy(const ConnectedSession& cluster,
                                  const std::string& key,
                                  const KeyHistoryResponse& history,
                                  int index) {
  if (index >= history.revisions_size() || history.revisions(index).deleted()) {
    return std::string();
  }
  pb::RangeRequest request;
  request.set_key(key);
  request.set_revision(history.revisions(index).read_revision());
  request.set_serializable(true);
  MS_ASSIGN_OR_RETURN(const pb::RangeResponse response,
                      cluster.client->Range(request, cluster.session.Timed()));
  if (response.kvs().empty() ||
      response.kvs(0).mod_revision() != history.revisions(index).revision()) {
    return FailedPrecondition("the members disagree about the key's history; check --endpoints");
  }
  return response.kvs(0).value();
}

// A kubeconfig or a manifest has a kind too, but only an API server assigns a UID.
bool IsObjectOrEmpty(std::string_view value) {
  return value.empty() || kube::PlainValue(value).encoding() == kube::Encoding::kEncrypted ||
         !kube::DecodeObject(value).value_or(kube::Field())["metadata"]["uid"].text.empty();
}

}  // namespace

StatusOr<std::string> DescribeKeyChange(const ConnectedSession& cluster,
                                        ConsoleDiffs allowed,
                                        const std::string& key,
                                        int64_t revision) {
  if (allowed == ConsoleDiffs::kNone) {
    return NoKeyChange("The console was started with --diffs=none.");
  }
  KeyHistoryRequest request;
  request.set_key(key);
  request.set_max_revision(revision);
  request.set_limit(2);
  request.set_serializable(true);
  MS_ASSIGN_OR_RETURN(const auto history,
                      client::AdminClient(*cluster.client)
                          .Call<KeyHistoryResponse>(request, cluster.session.Timed()));
  if (history.revision() < revision) {
    return FailedPrecondition("the member has not applied this write yet");
  }
  if (history.revisions().empty() ||
      (history.revisions_size() == 1 && history.revisions(0).version() != 1)) {
    return NoKeyChange(
        "The version before this write is compacted. mainstayctl history --diff also reads the "
        "backups.");
  }
  MS_ASSIGN_OR_RETURN(const std::string before, ValueLeftBy(cluster, key, history, 1));
  MS_ASSIGN_OR_RETURN(const std::string after, ValueLeftBy(cluster, key, history, 0));
  if (allowed != ConsoleDiffs::kAll && !(IsObjectOrEmpty(before) && IsObjectOrEmpty(after))) {
    return NoKeyChange(
        "This value is not a Kubernetes object, and could be a secret. To see its diffs, start the "
        "console with --diffs=all.");
  }
  const ChangeSummary summary =
      SummarizeChange(before, after, {.key = key}, kConsoleSummaryColumns);
  std::string diff = DiffValues(before, after, {.key = key, .all_fields = summary.routine});
  if (diff.size() > kConsoleDiffBytesMax) {
    diff.resize(diff.rfind('\n', kConsoleDiffBytesMax));
    diff += "\nFor the rest, use mainstayctl history --diff.";
  }
  return JsonObject()
      .Add("diff", diff)
      .Add("what", summary.what)
      .Add("manager", summary.manager)
      .Finish();
}

}  // namespace mainstay::cmd
