// The texts of S3's protocol: credentials, signed requests and XML answers.
//
// Threads  Any.
// Sources  "Authenticating Requests (AWS Signature Version 4)" in the S3 API reference.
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
// Reads the profile $AWS_PROFILE or "default" of a file in the format of ~/.aws/credentials.
// Without a file it reads the AWS_* variables. PermissionDenied if there are no usable ones.
StatusOr<S3Credentials> LoadS3Credentials(const std::string& file);
// $AWS_REGION, $AWS_DEFAULT_REGION or us-east-1.
std::string DefaultS3Region();

// True for 1 to 255 letters, digits, dots, dashes and underscores.
bool IsPlainName(std::string_view name);

struct S3Request {
  std::string method = "GET";
  std::string path{};  // not escaped
  std::map<std::string, std::string> query{};
  std::map<std::string, std::string> headers{};  // names in lower case; "host" is required
  std::string_view body{};
};
// Adds the headers of the signature and returns the escaped path with its query.
std::string SignS3Request(const S3Credentials& credentials,
                          std::string_view region,
                          WallTime now,
                          S3Request* request);

// The texts of a document's elements, in order, by their path: "/Error/Code".
struct XmlTexts {
  const std::vector<std::string>& All(const std::string& path) { return by_path[path]; }
  std::string First(const std::string& path) { return All(path).empty() ? "" : All(path).front(); }
  std::map<std::string, std::vector<std::string>> by_path;
};
// Refuses a document type declaration, deep nesting and more than 100,000 elements.
StatusOr<XmlTexts> ParseXml(std::string_view document);

}  // namespace mainstay::backup
