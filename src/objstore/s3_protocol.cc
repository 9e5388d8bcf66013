#include "objstore/s3_protocol.h"

#include <expat.h>

#include <algorithm>
#include <map>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/strings/ascii.h"
#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/crypto.h"
#include "base/common/secrets.h"
#include "base/common/sha256.h"
#include "base/common/text.h"
#include "base/common/time_text.h"

namespace mainstay::objstore {
namespace {

// Any run of this many bytes of a secret is hidden.
constexpr size_t kSecretPartBytes = 12;
constexpr size_t kXmlPathBytesMax = 256;
constexpr size_t kXmlElementsMax = 100'000;

bool IsPlain(char c) {
  return absl::ascii_isalnum(static_cast<unsigned char>(c)) || c == '-' || c == '.' || c == '_';
}

std::string UriEscaped(std::string_view text, bool keep_slashes) {
  std::string out;
  for (const char c : text) {
    if (IsPlain(c) || c == '~' || (c == '/' && keep_slashes)) {
      out += c;
    } else {
      out += fmt::format("%{:02X}", static_cast<unsigned char>(c));
    }
  }
  return out;
}

struct XmlReader {
  static void OnStart(void* self, const char* name, const char**) {
    auto& reader = *static_cast<XmlReader*>(self);
    reader.path.append("/").append(name);
    reader.text.clear();
    if (reader.path.size() > kXmlPathBytesMax || ++reader.elements > kXmlElementsMax) {
      XML_StopParser(reader.parser, XML_FALSE);
    }
  }
  static void OnEnd(void* self, const char*) {
    auto& reader = *static_cast<XmlReader*>(self);
    reader.out.by_path[reader.path].push_back(std::exchange(reader.text, {}));
    reader.path.resize(reader.path.rfind('/'));
  }
  static void OnText(void* self, const char* bytes, int length) {
    static_cast<XmlReader*>(self)->text.append(bytes, static_cast<size_t>(length));
  }
  static void OnDoctype(void* self, const char*, const char*, const char*, int) {
    XML_StopParser(static_cast<XmlReader*>(self)->parser, XML_FALSE);
  }

  XML_Parser parser = nullptr;
  std::string path, text;
  size_t elements = 0;
  XmlTexts out;
};

}  // namespace

std::string ChooseRegion(std::initializer_list<std::string> regions) {
  const auto* found = std::ranges::find_if(regions, [](const auto& r) { return !r.empty(); });
  return found == regions.end() ? "us-east-1" : *found;
}

bool IsPlainName(std::string_view name) {
  return !name.empty() && name.size() <= 255 && std::all_of(name.begin(), name.end(), IsPlain);
}

std::string SignS3Request(const S3Credentials& credentials,
                          std::string_view region,
                          WallTime now,
                          S3Request* request,
                          std::string_view service) {
  const std::string time = FormatWallTime("%Y%m%dT%H%M%SZ", now);
  const std::string body_digest = Hex(Sha256Of(request->body));
  request->headers["x-amz-date"] = time;
  request->headers["x-amz-content-sha256"] = body_digest;
  if (!credentials.session_token.empty()) {
    request->headers["x-amz-security-token"] = credentials.session_token;
  }
  const std::string query = EncodeQuery(request->query);
  std::string headers, names;
  for (const auto& [name, value] : request->headers) {
    headers += fmt::format("{}:{}\n", name, value);
    names += (names.empty() ? "" : ";") + name;
  }
  const std::string path = UriEscaped(request->path, true);
  const std::string canonical =
      Join({request->method, path, query, headers, names, body_digest}, "\n");
  const std::string scope =
      fmt::format("{}/{}/{}/aws4_request", time.substr(0, time.find('T')), region, service);
  std::string key = "AWS4" + credentials.secret;
  for (const std::string& part : Split(scope, '/')) {
    key = HmacSha256(key, part);
  }
  const std::string statement =
      Join({"AWS4-HMAC-SHA256", time, scope, Hex(Sha256Of(canonical))}, "\n");
  request->headers["authorization"] =
      fmt::format("AWS4-HMAC-SHA256 Credential={}/{}, SignedHeaders={}, Signature={}",
                  credentials.key_id, scope, names, Hex(HmacSha256(key, statement)));
  return query.empty() ? path : path + "?" + query;
}

std::string EncodeQuery(const std::map<std::string, std::string>& fields) {
  std::string query;
  for (const auto& [name, value] : fields) {
    query += fmt::format("{}{}={}", query.empty() ? "" : "&", name, UriEscaped(value, false));
  }
  return query;
}

StatusOr<XmlTexts> ParseXml(std::string_view document) {
  // Strip leading whitespace, which S3 may send as a keep-alive while it completes an upload.
  document = Trim(document);
  XmlReader reader;
  reader.parser = XML_ParserCreate(nullptr);
  MS_CHECK(reader.parser != nullptr);
  XML_SetUserData(reader.parser, &reader);
  XML_SetElementHandler(reader.parser, XmlReader::OnStart, XmlReader::OnEnd);
  XML_SetCharacterDataHandler(reader.parser, XmlReader::OnText);
  XML_SetStartDoctypeDeclHandler(reader.parser, XmlReader::OnDoctype);
  const XML_Status status =
      XML_Parse(reader.parser, document.data(), static_cast<int>(document.size()), XML_TRUE);
  XML_ParserFree(reader.parser);
  if (status != XML_STATUS_OK) {
    return Unavailable("the response is not the XML of an S3 server");
  }
  return std::move(reader.out);
}

std::vector<std::string> SecretsOf(const S3Credentials& credentials, const S3Request& request) {
  std::vector<std::string> secrets = {credentials.key_id, credentials.secret,
                                      credentials.session_token,
                                      UriEscaped(credentials.session_token, false)};
  if (const auto found = request.headers.find("authorization"); found != request.headers.end()) {
    secrets.push_back(found->second.substr(found->second.rfind('=') + 1));  // The signature.
  }
  return secrets;
}

std::string PrintableServerText(std::string_view text, const std::vector<std::string>& secrets) {
  text = Trim(text);
  std::string out;
  size_t hidden_until = 0, at = 0;
  for (; at < std::min(text.size(), kServerTextBytesMax); ++at) {
    const bool was_hidden = at < hidden_until;
    for (const std::string& secret : secrets) {
      const size_t length = std::min(secret.size(), kSecretPartBytes);
      if (at + length <= text.size() && secret.find(text.substr(at, length)) != secret.npos) {
        hidden_until = std::max(hidden_until, at + length);
      }
    }
    if (at >= hidden_until) {
      out += absl::ascii_isprint(static_cast<unsigned char>(text[at])) ? text[at] : ' ';
    } else if (!was_hidden && !out.ends_with(kHiddenSecret)) {
      out += kHiddenSecret;
    }
  }
  const bool cut = at < text.size() || out.size() > kServerTextBytesMax;
  return cut ? out.substr(0, kServerTextBytesMax) + "..." : out;
}

ServerError ReadServerError(int http_status,
                            XmlTexts& xml,
                            const std::vector<std::string>& secrets) {
  const std::string root = xml.All("/ErrorResponse").empty() ? "/Error/" : "/ErrorResponse/Error/";
  ServerError error{.code = xml.First(root + "Code"), .text = fmt::format("HTTP {}", http_status)};
  if (!error.code.empty()) {
    error.text += " " + PrintableServerText(error.code, secrets);
  }
  // Google Cloud Storage explains the error in a further element.
  const std::string message =
      PrintableServerText(xml.First(root + "Message") + " " + xml.First(root + "Details"), secrets);
  if (!message.empty()) {
    error.text += " (" + message + ")";
  }
  return error;
}

}  // namespace mainstay::objstore
