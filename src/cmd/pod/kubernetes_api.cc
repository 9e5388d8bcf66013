#include "cmd/pod/kubernetes_api.h"

#include "fmt/format.h"

#include "base/common/http_status.h"
#include "base/common/json_writer.h"
#include "base/common/text.h"
#include "base/common/time_text.h"
#include "base/env/clock.h"
#include "base/env/file_system.h"
#include "base/fetch/http_client.h"

namespace mainstay::cmd {
namespace {

StatusOr<std::string> ReadAccountFile(const std::string& path) {
  constexpr uint64_t kFileBytesMax = 64 << 10;
  const auto text = ReadWholeFile(PosixFileSystem(), path, kFileBytesMax);
  if (!text.ok()) {
    // A missing file must not look like a missing object.
    return Annotate(absl::StatusCode::kUnavailable, text.status(), "service account: ");
  }
  return std::string(Trim(*text));
}

}  // namespace

StatusOr<Json> KubernetesApi::Call(const std::string& api,
                                   const std::string& object,
                                   const std::string& content_type,
                                   const std::string& body,
                                   const char* method) const {
  MS_ASSIGN_OR_RETURN(const std::string token, ReadAccountFile(account_dir + "/token"));
  MS_ASSIGN_OR_RETURN(const std::string space, ReadAccountFile(account_dir + "/namespace"));
  const auto client = fetch::HttpClient::Create({.ca_file = account_dir + "/ca.crt"});
  if (!client.ok()) {
    return Annotate(absl::StatusCode::kUnavailable, client.status(), "service account: ");
  }
  fetch::HttpRequest request{.url = fmt::format("{}/{}/namespaces/{}/{}", url, api, space, object),
                             .headers = {{"authorization", "Bearer " + token}},
                             .body = body,
                             .timeout = timeout};
  if (!body.empty()) {
    request.method = method;
    request.headers["content-type"] = content_type;
  }
  MS_ASSIGN_OR_RETURN(const fetch::HttpResponse response, (*client)->Call(request));
  Json json(response.body);
  if (response.status / 100 == kHttpOk / 100 && json.ok()) {
    return json;
  }
  const std::string reason = json["reason"].String();
  using enum absl::StatusCode;
  return Status(reason == "NotFound"                                ? kNotFound
                : reason == "Forbidden" || reason == "Unauthorized" ? kPermissionDenied
                                                                    : kUnavailable,
                fmt::format("Kubernetes API: {}: HTTP status {}: {}", object, response.status,
                            json["message"].String()));
}

StatusOr<int> KubernetesApi::Replicas() const {
  MS_ASSIGN_OR_RETURN(const Json scale,
                      Call("apis/apps/v1", "statefulsets/" + stateful_set + "/scale"));
  return static_cast<int>(scale["spec"]["replicas"].Signed());
}

StatusOr<ClusterRecord> KubernetesApi::ReadRecord() const {
  const StatusOr<Json> map = Call("api/v1", "configmaps/" + RecordName());
  if (absl::IsNotFound(map.status())) {
    return ClusterRecord();
  }
  MS_RETURN_IF_ERROR(map.status());
  const uint64_t id = ToInteger<uint64_t>((*map)["data"]["cluster-id"].String(), 16).value_or(0);
  if (id == 0) {
    return Unavailable(fmt::format(
        "the ConfigMap {} has no valid cluster-id; delete it while the members run", RecordName()));
  }
  return ClusterRecord{id, (*map)["metadata"]["annotations"]["force-new-cluster"].String()};
}

Status KubernetesApi::CreateRecord(uint64_t cluster_id) const {
  const std::string id = fmt::format("{:x}", cluster_id);
  JsonWriter map = JsonObject();
  map.Add("apiVersion", "v1").Add("kind", "ConfigMap");
  map.Key("metadata").BeginObject().Add("name", RecordName()).End();
  map.Key("data").BeginObject().Add("cluster-id", id).End();
  // Unlike a POST, a server-side apply can be permitted for a single name. Each cluster is a field
  // manager of its own, so the API server refuses to overwrite another cluster's ID.
  return Call("api/v1", fmt::format("configmaps/{}?fieldManager=mainstay-{}", RecordName(), id),
              "application/apply-patch+yaml", map.Finish())
      .status();
}

Status KubernetesApi::ClearForcedPod() const {
  return Call("api/v1", "configmaps/" + RecordName(), "application/merge-patch+json",
              R"({"metadata":{"annotations":{"force-new-cluster":null}}})")
      .status();
}

Status KubernetesApi::CreateEvent(const std::string& pod,
                                  const std::string& uid,
                                  const std::string& text) const {
  MS_ASSIGN_OR_RETURN(const std::string space, ReadAccountFile(account_dir + "/namespace"));
  const std::string now = TimeText(SystemClock().WallNow());
  JsonWriter event = JsonObject();
  event.Add("type", "Warning").Add("reason", "MemberBlocked").Add("message", text);
  event.Add("firstTimestamp", now).Add("lastTimestamp", now);
  event.Key("metadata").BeginObject().Add("generateName", pod + "-").End();
  event.Key("source").BeginObject().Add("component", "mainstay").End();
  event.Key("involvedObject").BeginObject().Add("apiVersion", "v1").Add("kind", "Pod");
  event.Add("namespace", space).Add("name", pod).Add("uid", uid).End();
  return Call("api/v1", "events", "application/json", event.Finish(), "POST").status();
}

}  // namespace mainstay::cmd
