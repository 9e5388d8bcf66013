// Implements Target on a bucket of an S3-compatible server.
#include <algorithm>
#include <chrono>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "fmt/format.h"

#include "base/common/go_text.h"
#include "base/common/http_status.h"
#include "base/fetch/http_client.h"
#include "member/backup/crypto.h"
#include "member/backup/s3_protocol.h"
#include "member/backup/target.h"
#include "net/http/url.h"

namespace mainstay::backup {
namespace {

using fetch::HttpResponse;

constexpr int kAttemptsMax = 5;
// The number of attempts for a request if the previous request reached the server. An outage is
// then probably brief, and giving up could waste a long upload, so the limit is higher than
// kAttemptsMax. The pauses between the attempts add up to about 20 seconds.
constexpr int kAttemptsMidwayMax = 10;
constexpr size_t kXmlBytesMax = 4 << 20;
// S3 requires at least 5 MiB in each part of an upload except the last. S3 also allows at most
// 10,000 parts, and kPartsMax stays safely below that limit.
constexpr uint64_t kPartBytesMin = 5 << 20;
constexpr uint64_t kPartsMax = 9000;
constexpr size_t kEtagBytesMax = 256;
// List() skips names that are longer than this, which bounds the memory for a listing. All names
// that Mainstay writes are shorter.
constexpr size_t kListedNameBytesMax = 95;
constexpr size_t kPagesMax = kNamesMax / 100;
// A request that transfers at most kSmallCallBytes gets the timeout kSmallCallTimeMax instead of
// the longer kCallTimeMax.
constexpr size_t kSmallCallBytes = 64 << 10;
constexpr std::chrono::seconds kSmallCallTimeMax{30};
constexpr int kPartialContent = 206;
constexpr int kRangeNotSatisfiable = 416;
constexpr int kTooManyRequests = 429;
constexpr int kInsufficientStorage = 507;

// Converts an S3 error response to a Status. Includes the error code but not the server's message,
// which may quote the request's credentials.
Status S3Error(const S3Request& request,
               const HttpResponse& response,
               const S3Credentials& credentials) {
  StatusOr<XmlTexts> xml = ParseXml(std::string_view(response.body).substr(0, kXmlBytesMax));
  std::string code = xml.ok() ? xml->First("/Error/Code") : "";
  const auto names = [&code](std::string_view word) {
    return !word.empty() && code.find(word) != std::string::npos;
  };
  const std::string_view shown = !IsPlainName(code) || names(credentials.key_id) ||
                                         names(credentials.secret) ||
                                         names(credentials.session_token)
                                     ? std::string_view()
                                     : code;
  const std::string text =
      fmt::format("{} {}: HTTP {} {}", request.method, request.path, response.status, shown);
  if (response.status == kInsufficientStorage || names("Quota") || names("StorageFull")) {
    return ResourceExhausted(text);
  }
  if (IsImmutableS3Code(code)) {
    return absl::AlreadyExistsError(text);
  }
  if (code == "NoSuchKey" || code == "NoSuchUpload") {
    return NotFound(text);
  }
  if (response.status == kHttpForbidden || names("Token") || names("Authorization")) {
    return absl::PermissionDeniedError(text);
  }
  const bool transient = response.status >= kHttpInternalError || response.status == kHttpOk ||
                         response.status == kTooManyRequests || code == "RequestTimeout" ||
                         code == "BadDigest";
  return transient ? Unavailable(text) : absl::UnknownError(text);
}

class S3Target : public Target {
 public:
  S3Target(TargetUrl url,
           std::string credentials_file,
           const net::Url& server,
           std::unique_ptr<fetch::HttpClient> http,
           WorkControl control)
      : url_(std::move(url)),
        credentials_file_(std::move(credentials_file)),
        scheme_(server.tls ? "https://" : "http://"),
        host_(server.authority()),
        control_(std::move(control)),
        http_(std::move(http)) {
    if (server.port == (server.tls ? 443 : 80)) {
      // Omit the default port from the Host header. The header is signed, and a proxy that removes
      // the port would invalidate the signature.
      host_.resize(host_.rfind(':'));
    }
  }

  Status Put(const std::string& name, std::string bytes) override {
    MS_RETURN_IF_ERROR(CheckObjectName(name));
    return Call({.method = "PUT", .path = PathOf(name), .body = bytes}).status();
  }

  StatusOr<std::unique_ptr<Upload>> BeginUpload(const std::string& name,
                                                uint64_t expected_bytes) override {
    MS_RETURN_IF_ERROR(CheckObjectName(name));
    return std::make_unique<MultipartUpload>(*this, name,
                                             std::max(kPartBytesMin, expected_bytes / kPartsMax));
  }

  StatusOr<std::string> Get(const std::string& name, uint64_t offset, size_t length) override {
    S3Request request{.path = PathOf(name)};
    request.headers["range"] = fmt::format("bytes={}-{}", offset, offset + length - 1);
    MS_ASSIGN_OR_RETURN(HttpResponse response, Call(request, length));
    if (response.status == kRangeNotSatisfiable) {
      return std::string();
    }
    if (response.body.size() > length || (offset > 0 && response.status != kPartialContent)) {
      return Unavailable(fmt::format("GET {}: the server ignores the range", request.path));
    }
    return std::move(response.body);
  }

  StatusOr<std::vector<std::string>> List(const std::string& directory,
                                          const std::string& after) override {
    const std::string prefix = url_.prefix + directory;
    S3Request request{.path = BucketPath(),
                      .query = {{"list-type", "2"}, {"delimiter", "/"}, {"prefix", prefix}}};
    if (!after.empty()) {
      request.query["start-after"] = prefix + after;
    }
    std::vector<std::string> names;
    for (size_t page = 0; page < kPagesMax && names.size() <= kNamesMax; ++page) {
      MS_ASSIGN_OR_RETURN(XmlTexts xml, CallForXml(request, "/ListBucketResult"));
      for (const char* path :
           {"/ListBucketResult/Contents/Key", "/ListBucketResult/CommonPrefixes/Prefix"}) {
        for (const std::string& key : xml.All(path)) {
          std::string name = key.starts_with(prefix) ? key.substr(prefix.size()) : "";
          name = name.substr(0, name.find('/'));
          if (name > after && name.size() <= kListedNameBytesMax) {
            names.push_back(std::move(name));
          }
        }
      }
      if (xml.First("/ListBucketResult/IsTruncated") != "true") {
        std::sort(names.begin(), names.end());
        names.erase(std::unique(names.begin(), names.end()), names.end());
        return names;
      }
      const std::string next = xml.First("/ListBucketResult/NextContinuationToken");
      if (std::exchange(request.query["continuation-token"], next) == next) {
        break;
      }
    }
    return FailedPrecondition(fmt::format("the listing of {} does not end within {} names",
                                          PathOf(directory), kNamesMax));
  }

  Status Remove(const std::string& name) override {
    MS_RETURN_IF_ERROR(CheckObjectName(name));
    return Delete({.path = PathOf(name)});
  }

  // Reads only the first page of the S3 listing of unfinished uploads. One page is enough, because
  // this method runs before every backup, so few uploads can accumulate.
  Status AbortUploads(const std::string& directory) override {
    MS_RETURN_IF_ERROR(CheckTopDirectory(directory));
    const std::string prefix = url_.prefix + directory;
    const std::string root = "/ListMultipartUploadsResult";
    MS_ASSIGN_OR_RETURN(
        XmlTexts xml,
        CallForXml({.path = BucketPath(), .query = {{"uploads", ""}, {"prefix", prefix}}}, root));
    const std::vector<std::string>& keys = xml.All(root + "/Upload/Key");
    const std::vector<std::string>& ids = xml.All(root + "/Upload/UploadId");
    for (size_t i = 0; i < std::min(keys.size(), ids.size()); ++i) {
      if (keys[i].starts_with(prefix) && !ids[i].empty()) {
        MS_RETURN_IF_ERROR(
            Delete({.path = BucketPath() + keys[i], .query = {{"uploadId", ids[i]}}}));
      }
    }
    return absl::OkStatus();
  }

 private:
  class MultipartUpload : public Upload {
   public:
    MultipartUpload(S3Target& target, const std::string& name, uint64_t part_bytes)
        : target_(target), path_(target.PathOf(name)), part_bytes_(part_bytes) {}

    // Sends parts of exactly `part_bytes_`, because some servers require all parts except the last
    // to have the same size.
    Status Append(std::string bytes) override {
      pending_ += bytes;
      while (pending_.size() > part_bytes_) {
        MS_RETURN_IF_ERROR(SendPart());
      }
      return absl::OkStatus();
    }

    Status Finish() override {
      if (parts_ == 0) {
        return target_.Call({.method = "PUT", .path = path_, .body = pending_}).status();
      }
      MS_RETURN_IF_ERROR(SendPart());
      const std::string body =
          "<CompleteMultipartUpload>" + part_list_ + "</CompleteMultipartUpload>";
      const Status status =
          target_
              .CallForXml(
                  {.method = "POST", .path = path_, .query = {{"uploadId", id_}}, .body = body},
                  "/CompleteMultipartUploadResult")
              .status();
      if (absl::IsNotFound(status)) {
        // An earlier attempt may have completed the upload although its response was lost. Check
        // whether the object exists.
        return target_.Call({.path = path_, .headers = {{"range", "bytes=0-0"}}}).status();
      }
      return status;
    }

   private:
    Status SendPart() {
      if (parts_++ == 0) {
        const std::string path = "/InitiateMultipartUploadResult/UploadId";
        MS_ASSIGN_OR_RETURN(
            XmlTexts xml, target_.CallForXml(
                              {.method = "POST", .path = path_, .query = {{"uploads", ""}}}, path));
        id_ = xml.First(path);
      }
      const S3Request request{.method = "PUT",
                              .path = path_,
                              .query = {{"partNumber", std::to_string(parts_)}, {"uploadId", id_}},
                              .body = std::string_view(pending_).substr(0, part_bytes_)};
      MS_ASSIGN_OR_RETURN(const HttpResponse response, target_.Call(request));
      const std::string etag = response.Header("etag");
      if (etag.empty() || etag.size() > kEtagBytesMax ||
          etag.find_first_of("<>&") != std::string::npos) {
        return Unavailable(fmt::format("PUT {}: the response has no valid ETag", path_));
      }
      part_list_ +=
          fmt::format("<Part><PartNumber>{}</PartNumber><ETag>{}</ETag></Part>", parts_, etag);
      pending_.erase(0, part_bytes_);
      return absl::OkStatus();
    }

    S3Target& target_;
    const std::string path_;
    const uint64_t part_bytes_;
    uint64_t parts_ = 0;
    std::string id_, pending_, part_list_;
  };

  std::string BucketPath() const { return url_.bucket.empty() ? "/" : "/" + url_.bucket + "/"; }
  std::string PathOf(const std::string& name) const { return BucketPath() + url_.prefix + name; }

  Status Delete(S3Request request) {
    request.method = "DELETE";
    const Status status = Call(request).status();
    return absl::IsNotFound(status) ? absl::OkStatus() : status;
  }

  StatusOr<XmlTexts> CallForXml(const S3Request& request, const std::string& required) {
    MS_ASSIGN_OR_RETURN(const HttpResponse response, Call(request, kXmlBytesMax));
    MS_ASSIGN_OR_RETURN(XmlTexts xml, ParseXml(response.body));
    if (xml.All(required).empty()) {
      return Unavailable(
          fmt::format("{} {}: the response lacks {}", request.method, request.path, required));
    }
    return xml;
  }

  // Sends `request`, and retries with exponential backoff while the server is unavailable. All
  // requests that this class makes are safe to repeat.
  StatusOr<HttpResponse> Call(const S3Request& request, size_t response_bytes = 0) {
    const int attempts = last_call_reached_server_ ? kAttemptsMidwayMax : kAttemptsMax;
    for (int attempt = 1;; ++attempt) {
      StatusOr<HttpResponse> response = CallOnce(request, response_bytes);
      last_call_reached_server_ = !absl::IsUnavailable(response.status());
      if (last_call_reached_server_ || attempt == attempts) {
        return response;
      }
      for (int i = 0; i < 1 << attempt; ++i) {
        MS_RETURN_IF_ERROR(control_.Check());
        std::this_thread::sleep_for(kControlCheckPeriod);
      }
    }
  }

  StatusOr<HttpResponse> CallOnce(S3Request request, size_t response_bytes) {
    MS_ASSIGN_OR_RETURN(const S3Credentials credentials, LoadS3Credentials(credentials_file_));
    request.headers["host"] = host_;
    if (const std::string md5 = Md5Of(request.body); request.method == "PUT" && !md5.empty()) {
      request.headers["content-md5"] = ToBase64(md5);  // S3 Object Lock requires this header.
    }
    const std::string path =
        SignS3Request(credentials, url_.region, SystemClock().WallNow(), &request);
    fetch::HttpRequest http{.method = request.method,
                            .url = scheme_ + host_ + path,
                            .headers = request.headers,
                            .body = request.body,
                            .timeout = kCallTimeMax,
                            .response_bytes_max = std::max(response_bytes, kSmallCallBytes)};
    if (request.body.size() + response_bytes <= kSmallCallBytes) {
      http.timeout = kSmallCallTimeMax;
    }
    MS_ASSIGN_OR_RETURN(HttpResponse response, http_->Call(http, control_));
    // CompleteMultipartUpload can report an error in the body of a 200 response.
    const bool failed_late =
        request.method == "POST" && response.body.find("<Error>") != std::string::npos;
    const bool past_end =
        response.status == kRangeNotSatisfiable && request.headers.contains("range");
    if ((response.status / 100 == 2 && !failed_late) || past_end) {
      return response;
    }
    return S3Error(request, response, credentials);
  }

  const TargetUrl url_;  // url_.bucket is empty if the bucket is part of the host name.
  const std::string credentials_file_;
  const std::string scheme_;
  std::string host_;
  const WorkControl control_;
  const std::unique_ptr<fetch::HttpClient> http_;
  bool last_call_reached_server_ = false;
};

}  // namespace

StatusOr<std::unique_ptr<Target>> OpenS3Target(TargetUrl url,
                                               std::string credentials_file,
                                               WorkControl control) {
  if (url.region.empty()) {
    url.region = DefaultS3Region();
  }
  if (!IsPlainName(url.region)) {
    return InvalidArgument("AWS_REGION is not the name of a region");
  }
  if (url.endpoint.empty()) {
    // Put the bucket name in the host name, unless it contains dots. Amazon's wildcard TLS
    // certificate would not match a host name with extra dots.
    const bool in_host = url.bucket.find('.') == std::string::npos;
    url.endpoint = fmt::format("https://{}s3.{}.amazonaws.com",
                               in_host ? std::exchange(url.bucket, "") + "." : "", url.region);
  }
  MS_ASSIGN_OR_RETURN(const net::Url server, net::ParseUrl(url.endpoint));
  MS_ASSIGN_OR_RETURN(std::unique_ptr<fetch::HttpClient> http,
                      fetch::HttpClient::Create({url.ca_file, ProxySettings::FromEnvironment()}));
  return std::make_unique<S3Target>(std::move(url), std::move(credentials_file), server,
                                    std::move(http), std::move(control));
}

}  // namespace mainstay::backup
