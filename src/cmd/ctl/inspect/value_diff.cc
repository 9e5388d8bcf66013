#include "cmd/ctl/inspect/value_diff.h"

#include <dtl/dtl.hpp>
#include <fmt/format.h>

#include <algorithm>
#include <span>
#include <unordered_map>
#include <vector>

#include "base/common/go_text.h"
#include "cmd/ctl/admin_output.h"
#include "cmd/ctl/inspect/value_lines.h"

namespace mainstay::cli {
namespace {

constexpr size_t kDiffContextLines = 3;

struct DiffLine {
  char mark;  // '-' for a removed line, '+' for an added line and ' ' for an unchanged line.
  std::string_view text;
};

// Returns all lines of both values in the order of a unified diff. The result points into the arguments.
std::vector<DiffLine> AlignLines(const std::vector<std::string>& before,
                                 const std::vector<std::string>& after) {
  // Compare numbers instead of texts, so that long lines do not slow down the search.
  std::unordered_map<std::string_view, size_t> ids;
  const auto numbered = [&ids](const std::vector<std::string>& lines) {
    std::vector<size_t> out;
    for (const std::string& line : lines) {
      out.push_back(ids.try_emplace(line, ids.size()).first->second);
    }
    return out;
  };
  dtl::Diff<size_t> diff(numbered(before), numbered(after));
  diff.onUnserious();  // Give up at dtl's limit of steps, instead of starting another search.
  diff.compose();

  std::vector<DiffLine> lines;
  size_t removed = 0, added = 0, next_before = 0, next_after = 0;
  const auto add_changes = [&] {
    for (; removed > 0; --removed) {
      lines.push_back({'-', before[next_before++]});
    }
    for (; added > 0; --added) {
      lines.push_back({'+', after[next_after++]});
    }
  };
  for (const auto& [id, edit] : diff.getSes().getSequence()) {
    if (edit.type == dtl::SES_COMMON) {
      add_changes();
      lines.push_back({' ', before[next_before++]});
      ++next_after;
    } else {
      ++(edit.type == dtl::SES_DELETE ? removed : added);
    }
  }
  add_changes();
  return lines;
}

// Appends `line` with its unprintable characters escaped, in as many rows as it needs.
void AppendDiffLine(const DiffLine& line, std::string* out) {
  constexpr size_t kTextColumns = kOutputColumns - 4;  // The rest is for the mark and the ending.
  *out += line.mark;
  size_t column = 0;
  for (std::string_view rest = line.text; !rest.empty();) {
    const std::string_view character = rest.substr(0, DecodeRune(rest).size);
    rest.remove_prefix(character.size());
    std::string shown(character);
    if (character.front() < ' ' || character.front() > '~') {
      shown = GoQuote(character);
      shown = shown.substr(1, shown.size() - 2);
    }
    // No character takes more columns than bytes.
    if (column + shown.size() > kTextColumns) {
      if (line.mark == ' ') {
        *out += "...";
        break;
      }
      *out += {'\\', '\n', line.mark};
      column = 0;
    }
    *out += shown;
    column += shown.size();
  }
  *out += '\n';
}

// Returns the end of the hunk whose first change is lines[first_change].
size_t HunkEnd(std::span<const DiffLine> lines, size_t first_change) {
  size_t last_change = first_change;
  for (size_t i = first_change; i < lines.size() && i <= last_change + 2 * kDiffContextLines + 1;
       ++i) {
    last_change = lines[i].mark != ' ' ? i : last_change;
  }
  return std::min(last_change + kDiffContextLines + 1, lines.size());
}

std::string RenderHunks(std::span<const DiffLine> lines) {
  // Formats the start and the length of a hunk in one value, whose lines are those without `foreign`.
  // `*passed` counts that value's lines before the hunk, and is advanced past the hunk.
  const auto position = [](std::span<const DiffLine> hunk, char foreign, size_t* passed) {
    const size_t length =
        hunk.size() - static_cast<size_t>(std::ranges::count(hunk, foreign, &DiffLine::mark));
    const size_t start = *passed + (length > 0 ? 1 : 0);
    *passed += length;
    return fmt::format("{},{}", start, length);
  };
  std::string text;
  size_t end = 0, passed_before = 0, passed_after = 0;
  for (size_t i = 0; i < lines.size(); i = std::max(i + 1, end)) {
    if (lines[i].mark == ' ') {
      continue;
    }
    const size_t begin = i - std::min(i, kDiffContextLines);
    passed_before += begin - end;
    passed_after += begin - end;
    end = HunkEnd(lines, i);
    const std::span<const DiffLine> hunk = lines.subspan(begin, end - begin);
    text += fmt::format("@@ -{} +{} @@\n", position(hunk, '+', &passed_before),
                        position(hunk, '-', &passed_after));
    for (const DiffLine& line : hunk) {
      AppendDiffLine(line, &text);
    }
  }
  return text;
}

}  // namespace

std::string DiffValues(std::string_view before, std::string_view after) {
  if (before == after) {
    return "The values are identical.\n";
  }
  const auto old_lines = ValueLines(before), new_lines = ValueLines(after);
  if (!old_lines.ok() || !new_lines.ok()) {
    return fmt::format("The values differ, but there is no diff: {}.\n",
                       Message(old_lines.ok() ? new_lines.status() : old_lines.status()));
  }
  const std::string hunks = RenderHunks(AlignLines(*old_lines, *new_lines));
  return hunks.empty() ? "The values differ only in white space or encoding.\n" : hunks;
}

}  // namespace mainstay::cli
