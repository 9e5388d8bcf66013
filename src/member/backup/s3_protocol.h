// The parts of the S3 protocol that need no network: loading credentials, signing requests and
// parsing XML responses.
//
// Threads     All functions are thread-safe.
// Sources     "Authenticating Requests (AWS Signature Version 4)" in the S3 API reference.
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/status.h"
#include "base/env/clock.h"

namespace mainstay::backup {

struct S3Credentials {
  std::string key_id{}, secret{}, session_token{};
};
// Loads S3 credentials from `file`, which has the format of ~/.aws/credentials. Uses the profile
// that $AWS_PROFILE names, or else "default". If `file` is empty, reads the AWS_* environment
// variables instead. Returns PermissionDenied if there are no usable credentials.
StatusOr<S3Credentials> LoadS3Credentials(const std::string& file);
// Returns $AWS_REGION, or else $AWS_DEFAULT_REGION, or else "us-east-1".
std::string DefaultS3Region();

// Returns true if `name` consists of 1 to 255 letters, digits, dots, dashes and underscores.
bool IsPlainName(std::string_view name);

struct S3Request {
  std::string method = "GET";
  std::string path{};  // Not URL-escaped.
  std::map<std::string, std::string> query{};
  std::map<std::string, std::string> headers{};  // Names must be lowercase. "host" is required.
  std::string_view body{};
};
// Signs `request` by adding the Signature Version 4 headers. Returns the escaped path and query
// string to send.
std::string SignS3Request(const S3Credentials& credentials,
                          std::string_view region,
                          WallTime now,
                          S3Request* request);

// A parsed XML document. It maps an element path, such as "/Error/Code", to the texts of all
// elements with that path, in document order.
struct XmlTexts {
  const std::vector<std::string>& All(const std::string& path) { return by_path[path]; }
  std::string First(const std::string& path) { return All(path).empty() ? "" : All(path).front(); }
  std::map<std::string, std::vector<std::string>> by_path;
};
// Parses an XML response. Rejects a document type declaration, deep nesting, and more than 100,000
// elements.
StatusOr<XmlTexts> ParseXml(std::string_view document);

}  // namespace mainstay::backup
