// Output helpers for the commands that use the service mainstay.Admin.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cmd/session/session.h"

namespace mainstay::cli {

using TableRows = std::vector<std::vector<std::string>>;
using SummaryLines = std::vector<std::pair<std::string_view, std::string>>;

// Formats a size, such as "2.1 GB".
std::string SizeText(int64_t bytes);
// Returns one line of the form "Name: value" for each element, with the values aligned.
std::string RenderSummary(const SummaryLines& lines);
// Returns the rows as a bordered table for `-w table`, and as plain columns otherwise. The result is
// empty if there are no rows.
std::string RenderRows(const Session& session,
                       const std::vector<std::string>& head,
                       const TableRows& rows);
// Prints `response` in the format of -w, and returns the exit code. Both the simple format and the table
// format print `text`.
int PrintAdminResponse(const Session& session,
                       const google::protobuf::Message& response,
                       std::string text);
// Prints the error of a call to the Admin service, and returns the exit code.
int FailAdminCall(const absl::Status& status);

}  // namespace mainstay::cli
