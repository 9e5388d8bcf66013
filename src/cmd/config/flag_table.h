// The table of the server's flags. Each row has a flag's name, its help text, and the Config field
// that it sets, which determines its type and default. Environment variables and configuration file
// keys are parsed with the same rows.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/log.h"
#include "cmd/config/config.h"

namespace mainstay::cmd {

// Describes how to parse and print the value of a flag.
struct FlagValue {
  enum class Type : uint8_t { kText, kSwitch, kNumber, kDuration };
  Type type;
  // Parses the value and stores it. Returns an empty string on success, or else the reason that
  // etcd prints after "invalid value ...: ".
  std::function<std::string(Config&, std::string_view)> set;
  // Returns the value as it would be written on the command line, with any password hidden. For a
  // flag that Mainstay accepts but ignores, returns the flag's default.
  std::function<std::string(const Config&)> get;
  bool is_list = false;
  std::string expected{};  // Describes a valid value in error messages, such as "true or false".
};

// Returns `number`, a flag value that counts `unit`s, extended to accept a duration such as 5s.
// `units` names the unit in error messages.
FlagValue CountOf(Config::Ns unit, const std::string& units, FlagValue number);

struct FlagRow {
  std::string_view name;
  FlagValue value;
  std::string_view help{};
  // If not empty, Mainstay accepts this etcd flag but ignores it, and this text says why. --help
  // shows the text instead of `help`, and setting the flag logs a warning.
  std::string_view no_effect{};
  std::string_view deprecation{};  // The deprecation warning that etcd logs if the flag is set.
  std::string_view section{};      // The flag's heading in --help. FlagTable() fills it in.

  bool is_switch() const { return value.type == FlagValue::Type::kSwitch; }
  // Parses `text` as this flag's value and stores it in `config`. Returns an empty string on
  // success. Otherwise returns etcd's error text, followed by a description of the valid values.
  std::string Set(Config& config, std::string_view text) const;
};

// Returns all flags, in the order of --help.
const std::vector<FlagRow>& FlagTable();
// Returns the flag called `name`, or null if there is no such flag. `name` has no leading "--".
const FlagRow* FindFlag(std::string_view name);
// Adds the effective value of every flag to the log line.
void AddSettings(const Config& config, LogLine& line);
// Returns true for the obsolete flags that etcd still accepts and ignores.
bool IsIgnoredFlag(std::string_view name);
// The etcd 3.7 flag and value that replace a removed --experimental-* flag.
struct Replacement {
  std::string flag;
  std::string value;
};
// Translates a removed --experimental-* flag and its value to the equivalent etcd 3.7 flag and
// value. Replacement::flag is empty if the flag has no replacement.
Replacement ReplaceExperimental(std::string_view name, std::string_view value);

}  // namespace mainstay::cmd
