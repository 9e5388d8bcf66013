#include "api/http/exchange.h"

#include "base/common/http_status.h"

namespace mainstay::http {

BufferChain CopyInPieces(std::string_view text) {
  constexpr size_t kPieceBytes = 60 << 10;  // With its header, a piece fits into 64 KiB.
  BufferChain pieces;
  for (size_t at = 0; at < text.size(); at += kPieceBytes) {
    pieces.Append(Buffer::Copy(text.substr(at, kPieceBytes)));
  }
  return pieces;
}

net::FieldList Exchange::AllFields(const net::FieldList& own) const {
  net::FieldList all;
  for (const auto& [name, value] : fields_) {
    all.emplace_back(name, value);
  }
  all.insert(all.end(), own.begin(), own.end());
  return all;
}

void Exchange::Respond(int status, const net::FieldList& fields, std::string_view body) {
  if (net::Stream* const stream = std::exchange(stream_, nullptr)) {
    net::FieldList all = AllFields(fields);
    const std::string length = std::to_string(body.size());
    all.emplace_back("content-length", length);
    stream->SendHead(status, all);
    if (!body.empty()) {
      stream->SendBody(CopyInPieces(body));
    }
    stream->End();
  }
}

bool Exchange::RequireGet() {
  if (head().method == "GET") {
    return true;
  }
  AddField("allow", "GET");
  Text(kHttpMethodNotAllowed, "Method Not Allowed");
  return false;
}

void Exchange::Start(int status, const net::FieldList& fields) {
  if (stream_ != nullptr) {
    stream_->SendHead(status, AllFields(fields));
  }
}

void Exchange::Write(BufferChain body) {
  if (stream_ != nullptr) {
    stream_->SendBody(std::move(body));
  }
}

void Exchange::End() {
  if (net::Stream* const stream = std::exchange(stream_, nullptr)) {
    stream->End();
  }
}

void Exchange::Reset() {
  if (net::Stream* const stream = std::exchange(stream_, nullptr)) {
    stream->Reset(net::kHttp2InternalError);
  }
}

void Exchange::Text(int status, std::string_view body) {
  Respond(status,
          {{"content-type", "text/plain; charset=utf-8"}, {"x-content-type-options", "nosniff"}},
          std::string(body) + "\n");
}

}  // namespace mainstay::http
