#include "member/backup/s3_protocol.h"

#include <expat.h>

#include <algorithm>
#include <cstdlib>
#include <map>
#include <string>
#include <string_view>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/time/time.h"
#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/sha256.h"
#include "base/common/text.h"
#include "base/env/file_system.h"
#include "member/backup/crypto.h"

namespace mainstay::backup {
namespace {

constexpr size_t kCredentialsBytesMax = 1 << 20;
constexpr size_t kXmlPathBytesMax = 256;
constexpr size_t kXmlElementsMax = 100'000;

std::string Variable(const char* name, const std::string& fallback = "") {
  const char* value = std::getenv(name);  // NOLINT(concurrency-mt-unsafe): nothing sets variables
  return value != nullptr && *value != '\0' ? value : fallback;
}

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

S3Credentials ReadProfile(std::string_view text, const std::string& profile) {
  std::map<std::string, std::string> values;
  bool inside = true;  // Lines before the first section header belong to every profile.
  for (const std::string& raw : Split(text, '\n')) {
    const std::string_view line = Trim(raw);
    if (line.starts_with('[')) {
      inside = line == "[" + profile + "]";
    } else if (const size_t equals = line.find('='); inside && equals != std::string_view::npos) {
      values[absl::AsciiStrToLower(ToAbsl(Trim(line.substr(0, equals))))] =
          Trim(line.substr(equals + 1));
    }
  }
  return {values["aws_access_key_id"], values["aws_secret_access_key"],
          values["aws_session_token"]};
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

StatusOr<S3Credentials> LoadS3Credentials(const std::string& file) {
  S3Credentials out{Variable("AWS_ACCESS_KEY_ID"), Variable("AWS_SECRET_ACCESS_KEY"),
                    Variable("AWS_SESSION_TOKEN")};
  if (!file.empty()) {
    const StatusOr<std::string> text = ReadWholeFile(PosixFileSystem(), file, kCredentialsBytesMax);
    if (!text.ok()) {
      return absl::PermissionDeniedError(text.status().message());
    }
    out = ReadProfile(*text, Variable("AWS_PROFILE", "default"));
  }
  if (out.key_id.empty() || out.secret.empty()) {
    return absl::PermissionDeniedError(
        file.empty() ? "there are no S3 credentials: use --backup-credentials-file, or set "
                       "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
                     : file + " lacks aws_access_key_id or aws_secret_access_key");
  }
  if ((out.key_id + out.secret + out.session_token).find_first_of("\r\n") != std::string::npos) {
    return absl::PermissionDeniedError("the S3 credentials hold a line break");
  }
  return out;
}

std::string DefaultS3Region() {
  return Variable("AWS_REGION", Variable("AWS_DEFAULT_REGION", "us-east-1"));
}

bool IsPlainName(std::string_view name) {
  return !name.empty() && name.size() <= 255 && std::all_of(name.begin(), name.end(), IsPlain);
}

std::string SignS3Request(const S3Credentials& credentials,
                          std::string_view region,
                          WallTime now,
                          S3Request* request) {
  const std::string time =
      absl::FormatTime("%Y%m%dT%H%M%SZ", absl::FromUnixNanos(now.count()), absl::UTCTimeZone());
  const std::string body_digest = Hex(Sha256Of(request->body));
  request->headers["x-amz-date"] = time;
  request->headers["x-amz-content-sha256"] = body_digest;
  if (!credentials.session_token.empty()) {
    request->headers["x-amz-security-token"] = credentials.session_token;
  }
  std::string query, headers, names;
  for (const auto& [name, value] : request->query) {
    query += fmt::format("{}{}={}", query.empty() ? "" : "&", name, UriEscaped(value, false));
  }
  for (const auto& [name, value] : request->headers) {
    headers += fmt::format("{}:{}\n", name, value);
    names += (names.empty() ? "" : ";") + name;
  }
  const std::string path = UriEscaped(request->path, true);
  const std::string canonical =
      Join({request->method, path, query, headers, names, body_digest}, "\n");
  const std::string scope =
      fmt::format("{}/{}/s3/aws4_request", time.substr(0, time.find('T')), region);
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

}  // namespace mainstay::backup
