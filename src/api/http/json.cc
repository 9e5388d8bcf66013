#include "api/http/json.h"

#include <memory>
#include <optional>

#include "google/protobuf/descriptor.h"
#include "google/protobuf/io/coded_stream.h"
#include "google/protobuf/message.h"

#include "api/http/json_message.h"
#include "api/http/json_scan.h"
#include "base/common/check.h"
#include "base/common/http_status.h"
#include "base/common/json_writer.h"

namespace mainstay::http {
namespace {

namespace pb = google::protobuf;

std::unique_ptr<pb::Message> NewMessage(std::string_view type) {
  const pb::Descriptor* descriptor =
      pb::DescriptorPool::generated_pool()->FindMessageTypeByName(std::string(type));
  MS_CHECK_MSG(descriptor != nullptr, std::string(type));
  const pb::Message* prototype = pb::MessageFactory::generated_factory()->GetPrototype(descriptor);
  return std::unique_ptr<pb::Message>(prototype->New());
}

}  // namespace

StatusOr<std::string> JsonToBytes(std::string_view type, std::string_view json, size_t fields_max) {
  const std::unique_ptr<pb::Message> message = NewMessage(type);
  DocumentSplitter splitter(json.size());
  splitter.Add(json);
  std::optional<std::string> document = splitter.Next();
  if (!document.has_value()) {
    document = splitter.End();
  }
  if (document.has_value()) {
    MS_RETURN_IF_ERROR(DecodeJson(*document, fields_max, message.get()));
  } else if (!splitter.error().empty()) {
    return InvalidArgument(splitter.error());
  } else if (splitter.pending()) {
    return InvalidArgument("unexpected EOF");
  }
  return message->SerializeAsString();
}

StatusOr<std::string> BytesToJson(std::string_view type, std::string_view bytes) {
  const std::unique_ptr<pb::Message> message = NewMessage(type);
  pb::io::CodedInputStream in(reinterpret_cast<const uint8_t*>(bytes.data()),
                              static_cast<int>(bytes.size()));
  in.SetRecursionLimit(kMessageDepthMax);
  if (!message->ParseFromCodedStream(&in) || !in.ConsumedEntireMessage()) {
    return Internal("the response does not decode as " + std::string(type));
  }
  return EncodeJson(*message);
}

std::string StatusJson(api::Code code, std::string_view message) {
  return JsonObject().Add("code", static_cast<int>(code)).Add("message", message).Finish();
}

int HttpStatus(api::Code code) {
  using api::Code;
  switch (code) {
    case Code::kOk:
      return kHttpOk;
    case Code::kCancelled:
      return kHttpClientClosedRequest;
    case Code::kInvalidArgument:
    case Code::kFailedPrecondition:
    case Code::kOutOfRange:
      return kHttpBadRequest;
    case Code::kUnauthenticated:
      return kHttpUnauthorized;
    case Code::kPermissionDenied:
      return kHttpForbidden;
    case Code::kNotFound:
      return kHttpNotFound;
    case Code::kAlreadyExists:
    case Code::kAborted:
      return kHttpConflict;
    case Code::kResourceExhausted:
      return kHttpTooManyRequests;
    case Code::kUnimplemented:
      return kHttpNotImplemented;
    case Code::kUnavailable:
      return kHttpUnavailable;
    case Code::kDeadlineExceeded:
      return kHttpGatewayTimeout;
    default:
      return kHttpInternalError;
  }
}

}  // namespace mainstay::http
