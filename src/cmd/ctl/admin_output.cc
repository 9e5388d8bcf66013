#include "cmd/ctl/admin_output.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/common/go_text.h"
#include "base/common/status.h"
#include "cmd/cli/table.h"

namespace mainstay::cmd {
namespace {

// Returns `rows` with the widest columns shortened, so that RenderColumns() fits in `columns`.
TableRows FitRows(const std::vector<std::string>& head,
                  TableRows rows,
                  size_t columns,
                  std::string_view intact) {
  constexpr size_t kShortenedWidthMin = 10;
  std::vector<size_t> widths;  // A width of 0 leaves the column as it is.
  size_t total = kColumnGap * (head.size() - 1);
  for (size_t column = 0; column < head.size(); ++column) {
    size_t width = head[column].size();
    for (const std::vector<std::string>& row : rows) {
      width = std::max(width, row[column].size());
    }
    widths.push_back(!intact.empty() && head[column] == intact ? 0 : width);
    total += width;
  }
  for (; total > columns && std::ranges::max(widths) > kShortenedWidthMin; --total) {
    --*std::ranges::max_element(widths);
  }
  for (std::vector<std::string>& row : rows) {
    for (size_t column = 0; column < row.size(); ++column) {
      if (widths[column] > 0) {
        row[column] = Shortened(row[column], widths[column]);
      }
    }
  }
  return rows;
}

}  // namespace

std::string SizeText(int64_t bytes) {
  return HumanBytes(static_cast<uint64_t>(bytes));
}

std::string SpanText(int64_t seconds) {
  constexpr std::pair<int64_t, char> kUnits[] = {{86400, 'd'}, {3600, 'h'}, {60, 'm'}};
  const auto* const unit =
      std::ranges::find_if(kUnits, [seconds](const auto& u) { return seconds >= 2 * u.first; });
  return unit == std::end(kUnits) ? fmt::format("{}s", seconds)
                                  : fmt::format("{}{}", seconds / unit->first, unit->second);
}

std::string LatencyText(double seconds) {
  return seconds < 0.00995 ? fmt::format("{:.1f}ms", seconds * 1000)
         : seconds < 1     ? fmt::format("{:.0f}ms", seconds * 1000)
                           : fmt::format("{:.1f}s", seconds);
}

std::string RelativeTime(int64_t then, int64_t now) {
  return then > now ? "in " + SpanText(then - now) : SpanText(now - then) + " ago";
}

std::string Counted(int64_t count, std::string_view noun) {
  return fmt::format("{} {}{}", count, noun, count == 1 ? "" : "s");
}

void AppendWrapped(std::string_view text, size_t indent, std::string& out) {
  const size_t width = kOutputColumns - indent;
  while (text.size() > width) {
    const size_t space = text.rfind(' ', width);
    const size_t end = std::min(space, width);
    out += fmt::format("{}\n{:{}}", text.substr(0, end), "", indent);
    text.remove_prefix(space == text.npos ? end : end + 1);
  }
  out += fmt::format("{}\n", text);
}

std::string RenderMissing(const google::protobuf::RepeatedPtrField<MissingMember>& missing) {
  std::string text;
  for (const MissingMember& member : missing) {
    text += fmt::format("Not included: {} {}.\n", member.name(), member.reason());
  }
  return text;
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

std::string RenderFittedColumns(const std::vector<std::string>& head,
                                const TableRows& rows,
                                size_t columns,
                                std::string_view intact) {
  return RenderColumns(head, FitRows(head, rows, columns, intact));
}

std::string RenderRows(const Session& session,
                       const std::vector<std::string>& head,
                       const TableRows& rows) {
  if (rows.empty()) {
    return "";
  }
  return session.printer().format() == Format::kTable
             ? RenderTable(head, rows)
             : RenderFittedColumns(head, rows, kOutputColumns);
}

int PrintAdminResponse(const Session& session,
                       const google::protobuf::Message& response,
                       std::string text) {
  const Printed printed = session.printer().format() == Format::kTable
                              ? Printed{.out = std::move(text)}
                              : session.printer().Plain(response, std::move(text));
  return Print(printed);
}

int FailAdminCall(const absl::Status& status) {
  if (absl::IsUnimplemented(status)) {
    return Fail(kExitError,
                "this member runs etcd, which lacks this command; name a "
                "Mainstay member in --endpoints, such as a shadow");
  }
  const std::string text = ErrorText(status);
  return Fail(kExitError, Message(status).starts_with("mainstay: ") ? Message(status) : text);
}

int CallAdmin(const ConnectedSession& to,
              const google::protobuf::Message& request,
              google::protobuf::Message& response,
              client::AdminClient::Retry retry) {
  const Status status =
      client::AdminClient(*to.client).Call(request, &response, to.session.Timed(), retry);
  return status.ok() ? kExitOk : FailAdminCall(status);
}

}  // namespace mainstay::cmd
