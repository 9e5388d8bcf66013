// The table of flags. A row gives a flag's name, the field that it sets (and so its type and
// default) and its help text. The environment and the configuration file use the same rows.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/log.h"
#include "cmd/main/config.h"

namespace mainstay::main {

struct FlagValue {
  enum class Type : uint8_t { kText, kSwitch, kNumber, kDuration };
  Type type;
  // Stores the value. Returns nothing, or the reason as etcd prints it after "invalid value ...: ".
  std::function<std::string(Config&, std::string_view)> set;
  // Returns the value as the command line spells it, without any password. A flag that stores
  // nothing returns its default.
  std::function<std::string(const Config&)> get;
  bool is_list = false;
  std::string expected{};  // the form of a valid value, for errors: "true or false"
};

struct FlagRow {
  std::string_view name;
  FlagValue value;
  std::string_view help{};
  // Instead of `help`: why this flag of etcd does nothing here. Setting it logs a warning.
  std::string_view no_effect{};
  std::string_view deprecation{};  // etcd's warning when the flag is set
  std::string_view section{};      // filled in by FlagTable()

  bool is_switch() const { return value.type == FlagValue::Type::kSwitch; }
  // Stores `text` in `config`. Returns nothing, or etcd's reason followed by the expected form.
  std::string Set(Config& config, std::string_view text) const;
};

const std::vector<FlagRow>& FlagTable();
const FlagRow* FindFlag(std::string_view name);
// Adds a field for each flag, with the value that is in effect.
void AddSettings(const Config& config, LogLine& line);
// Accepted and without effect, as in etcd.
bool IsIgnoredFlag(std::string_view name);
// The flag of 3.7 that a removed --experimental-* name stands for now, with the value translated;
// empty if none.
struct Replacement {
  std::string flag;
  std::string value;
};
Replacement ReplaceExperimental(std::string_view name, std::string_view value);

}  // namespace mainstay::main
