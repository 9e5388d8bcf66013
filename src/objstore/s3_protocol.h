// The parts of the S3 protocol that need no network: signing requests and parsing XML responses.
// STS, the service that issues temporary credentials, uses them too.
//
// Threads     All functions are thread-safe.
// Sources     "Authenticating Requests (AWS Signature Version 4)" in the S3 API reference.
#pragma once

#include <initializer_list>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/status.h"
#include "base/env/clock.h"

namespace mainstay::objstore {

struct S3Credentials {
  std::string key_id{}, secret{}, session_token{};
};

// The header field that asks the server to encrypt an object.
inline constexpr char kEncryptionHeader[] = "x-amz-server-side-encryption";

// Returns the first of `regions` that is not empty, or else "us-east-1".
std::string ChooseRegion(std::initializer_list<std::string> regions);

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
                          S3Request* request,
                          std::string_view service = "s3");
// Returns `fields` as an escaped query string, or as the body of a form.
std::string EncodeQuery(const std::map<std::string, std::string>& fields);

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

// Returns the values that an error response to the signed `request` must not reveal.
std::vector<std::string> SecretsOf(const S3Credentials& credentials, const S3Request& request);
// Makes text from a server safe for a log line. Hides each of `secrets`, even if the server quotes
// only a part of it, replaces unprintable bytes, and keeps at most kServerTextBytesMax.
std::string PrintableServerText(std::string_view text, const std::vector<std::string>& secrets);
inline constexpr size_t kServerTextBytesMax = 512;

struct ServerError {
  std::string code;  // Such as "AccessDenied". It is empty if the response has none.
  std::string text;  // Such as "HTTP 403 AccessDenied (Access Denied)". It contains no secrets.
};
// Reads the error document of S3 or STS. `xml` is empty if the response was not XML.
ServerError ReadServerError(int http_status,
                            XmlTexts& xml,
                            const std::vector<std::string>& secrets);

}  // namespace mainstay::objstore
