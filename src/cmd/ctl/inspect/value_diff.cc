#include "cmd/ctl/inspect/value_diff.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <span>
#include <unordered_map>
#include <utility>
#include <vector>

#include "base/common/go_text.h"
#include "cmd/ctl/admin_output.h"
#include "cmd/ctl/inspect/value_lines.h"

namespace mainstay::cli {
namespace {

constexpr size_t kDiffContextLines = 3;
constexpr size_t kDiffStepsMax = 2'000'000;

struct DiffLine {
  char mark;  // '-' for a removed line, '+' for an added line and ' ' for an unchanged line.
  std::string_view text;
};

// Returns the positions in `a` and `b` of a longest common subsequence, in ascending order. After
// kDiffStepsMax steps, returns the common elements that it has found so far.
// Source: Wu, Manber, Myers and Miller, "An O(NP) Sequence Comparison Algorithm".
std::vector<std::pair<size_t, size_t>> CommonPositions(std::span<const size_t> a,
                                                       std::span<const size_t> b) {
  // A step skips one element, and then passes `equal` common elements to reach a[x] and b[y].
  struct Step {
    uint32_t x = 0, y = 0, equal = 0, previous = 0;
  };
  std::vector<Step> steps(1);  // Index 0 means "no step".
  // The step that has come furthest on each diagonal. Diagonal k has the points with k = start + y - x.
  std::vector<uint32_t> furthest(a.size() + b.size() + 3);
  const size_t start = a.size() + 1, goal = b.size() + 1;
  const auto advance = [&](size_t k) {
    const uint32_t below = furthest[k - 1], above = furthest[k + 1];
    Step step;
    if (below != 0 && (above == 0 || steps[below].y >= steps[above].y)) {
      step = {.x = steps[below].x, .y = steps[below].y + 1, .previous = below};
    } else if (above != 0) {
      step = {.x = steps[above].x + 1, .y = steps[above].y, .previous = above};
    }
    for (; step.x < a.size() && step.y < b.size() && a[step.x] == b[step.y]; ++step.equal) {
      ++step.x;
      ++step.y;
    }
    furthest[k] = static_cast<uint32_t>(steps.size());
    steps.push_back(step);
  };
  size_t detours = 0;  // How many steps of a path may lead away from the goal's diagonal.
  do {
    for (size_t k = std::min(start, goal) - detours; k < goal; ++k) {
      advance(k);
    }
    for (size_t k = std::max(start, goal) + detours; k >= goal; --k) {
      advance(k);
    }
    ++detours;
  } while (steps.back().y < b.size() && steps.size() < kDiffStepsMax);

  std::vector<std::pair<size_t, size_t>> common;
  for (uint32_t i = furthest[goal]; i != 0; i = steps[i].previous) {
    for (uint32_t back = 1; back <= steps[i].equal; ++back) {
      common.emplace_back(steps[i].x - back, steps[i].y - back);
    }
  }
  std::ranges::reverse(common);
  return common;
}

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
  std::vector<DiffLine> lines;
  size_t next_before = 0, next_after = 0;
  const auto add_changes = [&](size_t end_before, size_t end_after) {
    while (next_before < end_before) {
      lines.push_back({'-', before[next_before++]});
    }
    while (next_after < end_after) {
      lines.push_back({'+', after[next_after++]});
    }
  };
  for (const auto& [in_before, in_after] : CommonPositions(numbered(before), numbered(after))) {
    add_changes(in_before, in_after);
    lines.push_back({' ', before[next_before++]});
    ++next_after;
  }
  add_changes(before.size(), after.size());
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
