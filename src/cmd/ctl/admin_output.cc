#include "cmd/ctl/admin_output.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/common/go_text.h"
#include "base/common/status.h"
#include "cmd/cli/table.h"

namespace mainstay::cli {

std::string SizeText(int64_t bytes) {
  return HumanBytes(static_cast<uint64_t>(bytes));
}

std::string RenderSummary(const SummaryLines& lines) {
  size_t width = 0;
  for (const auto& [name, value] : lines) {
    width = std::max(width, name.size());
  }
  std::string text;
  for (const auto& [name, value] : lines) {
    text += fmt::format("{:<{}} {}\n", std::string(name) + ":", width + 1, value);
  }
  return text;
}

std::string RenderRows(const Session& session,
                       const std::vector<std::string>& head,
                       const TableRows& rows) {
  if (rows.empty()) {
    return "";
  }
  return session.printer().format() == Format::kTable
             ? RenderTable(head, rows, TableStyleFromEnvironment())
             : RenderColumns(head, rows);
}

int PrintAdminResponse(const Session& session,
                       const google::protobuf::Message& response,
                       std::string text) {
  return Print(session.printer().format() == Format::kTable
                   ? Printed{.out = std::move(text)}
                   : session.printer().Plain(response, std::move(text)));
}

int FailAdminCall(const absl::Status& status) {
  if (absl::IsUnimplemented(status)) {
    return Fail(kExitError,
                "this member runs etcd or an older Mainstay, which lacks this command; name a "
                "current Mainstay member in --endpoints");
  }
  const std::string text = ErrorText(status);
  return Fail(kExitError, Message(status).starts_with("mainstay: ") ? Message(status) : text);
}

}  // namespace mainstay::cli
