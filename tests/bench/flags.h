// The command lines and the exit status of the load generators.
#pragma once

#include <cstdint>
#include <cstdlib>
#include <map>
#include <sstream>
#include <string>
#include <variant>
#include <vector>

namespace mainstay::bench {

// The exit status of a run that printed its report but had failed requests or missing events.
inline constexpr int kSomeFailed = 3;

// Each overload stores the value of `text` in `*to`, and returns false if `text` is invalid.
template <class Number>
bool ParseFlagValue(const std::string& text, Number* to) {
  char* end = nullptr;
  const double number = std::strtod(text.c_str(), &end);
  const bool valid = *end == '\0' && number >= 0 && number <= 1e9;
  if (valid) {
    *to = static_cast<Number>(number);
  }
  return valid;
}

inline bool ParseFlagValue(const std::string& text, std::string* to) {
  *to = text;
  return true;
}

// The numbers are separated by commas.
inline bool ParseFlagValue(const std::string& text, std::vector<int>* to) {
  to->clear();
  std::istringstream numbers(text);
  for (std::string number; std::getline(numbers, number, ',');) {
    if (!ParseFlagValue(number, &to->emplace_back())) {
      return false;
    }
  }
  return true;
}

// Maps the name of each flag to the variable that receives its value.
using FlagTable = std::map<
    std::string,
    std::variant<bool*, int*, int64_t*, uint64_t*, double*, std::string*, std::vector<int>*>>;

// Parses arguments of the form --NAME=VALUE. Returns false if a name or a value is invalid.
inline bool ParseFlags(int argc, char** argv, const FlagTable& flags) {
  for (int i = 1; i < argc; ++i) {
    const std::string argument = argv[i];
    const size_t equals = argument.find('=');
    if (!argument.starts_with("--") || equals == std::string::npos) {
      return false;
    }
    const auto flag = flags.find(argument.substr(2, equals - 2));
    const auto parse = [&](auto* to) { return ParseFlagValue(argument.substr(equals + 1), to); };
    if (flag == flags.end() || !std::visit(parse, flag->second)) {
      return false;
    }
  }
  return true;
}

}  // namespace mainstay::bench
