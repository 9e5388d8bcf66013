#include "request/version.h"

#include <charconv>

namespace mainstay::server {
namespace {

bool TakeNumber(std::string_view* text, int* out) {
  const auto [end, error] = std::from_chars(text->data(), text->data() + text->size(), *out);
  if (error != std::errc() || *out < 0) {
    return false;
  }
  text->remove_prefix(static_cast<size_t>(end - text->data()));
  return true;
}

bool TakeDot(std::string_view* text) {
  if (!text->starts_with('.')) {
    return false;
  }
  text->remove_prefix(1);
  return true;
}

bool IsOneMinorBelow(const Version& target, const Version& from) {
  return target.major == from.major && target.minor == from.minor - 1;
}

}  // namespace

std::optional<Version> ParseServerVersion(std::string_view text) {
  Version out;
  int patch = 0;
  const bool numbers = TakeNumber(&text, &out.major) && TakeDot(&text) &&
                       TakeNumber(&text, &out.minor) && TakeDot(&text) && TakeNumber(&text, &patch);
  const bool ends = text.empty() || text.front() == '-' || text.front() == '+';
  return numbers && ends ? std::optional(out) : std::nullopt;
}

std::optional<Version> ParseDowngradeTarget(std::string_view text) {
  Version out;
  const bool numbers =
      TakeNumber(&text, &out.major) && TakeDot(&text) && TakeNumber(&text, &out.minor);
  return numbers && (text.empty() || text == ".0") ? std::optional(out) : std::nullopt;
}

std::optional<Version> DecideClusterVersion(std::optional<Version> current,
                                            std::optional<Version> lowest,
                                            std::optional<Version> downgrade_target) {
  if (!current) {
    return lowest ? lowest : ParseServerVersion(kClusterVersionMin);
  }
  if (!lowest) {
    return std::nullopt;
  }
  if (downgrade_target) {
    const bool possible = *downgrade_target != *current &&
                          IsOneMinorBelow(*downgrade_target, *current) &&
                          IsOneMinorBelow(*downgrade_target, *lowest);
    return possible ? downgrade_target : std::nullopt;
  }
  return current->major == lowest->major && *current < *lowest ? lowest : std::nullopt;
}

}  // namespace mainstay::server
