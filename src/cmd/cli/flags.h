// Parses command-line flags with the syntax and the error texts of spf13/pflag, which etcdctl uses.
// The accepted forms are "--name=value", "--name value", "-w json", "-wjson" and, for a boolean,
// "--name". Flags and positional arguments can be mixed. Everything after "--" is positional.
//
// Threads     FlagSet is not thread-safe.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace mainstay::cmd {

enum class FlagType { kBool, kString, kInt, kUint, kDuration, kStrings };

// The declaration of one flag.
struct FlagSpec {
  std::string_view name{};
  char shorthand = 0;  // One-letter form, such as 'w' for -w, or 0 if there is none.
  FlagType type = FlagType::kString;
  std::string_view default_value{};  // Written as it would be on the command line.
  std::string_view usage{};          // Help text.
  bool hidden = false;  // If true, --help omits the flag, and only the `options` command lists it.
};

// The flags that a command accepts, with their current values.
class FlagSet {
 public:
  // Adds flags with their default values, replacing any flags of the same names. The elements of
  // `specs` must outlive the set.
  void Add(std::span<const FlagSpec> specs);
  bool Has(std::string_view name) const { return values_.contains(name); }

  // Sets the flags found in `args` and appends the other arguments to `positional`. If `args`
  // contains "--", `dash` is set to the number of positional arguments before it. The flag
  // -h or --help sets help_wanted(). Returns nullopt on success, or pflag's error text.
  std::optional<std::string> Parse(const std::vector<std::string>& args,
                                   std::vector<std::string>& positional,
                                   std::optional<size_t>& dash);
  // Sets the flag `name`, which must have been added. Setting a kStrings flag again appends to its
  // list. Returns nullopt on success, or an error text if `text` does not parse.
  std::optional<std::string> Set(std::string_view name, std::string_view text);

  bool help_wanted() const { return help_wanted_; }
  // Returns true if the flag was set explicitly, by Parse() or Set().
  bool Changed(std::string_view name) const { return values_.at(std::string(name)).changed; }
  // These accessors return the current value of a flag. The flag must have been added with the
  // matching type, except that String() returns the text of a flag of any type.
  bool Bool(std::string_view name) const;
  const std::string& String(std::string_view name) const;
  int64_t Int(std::string_view name) const;
  uint64_t Uint(std::string_view name) const;
  std::chrono::nanoseconds Duration(std::string_view name) const;
  std::vector<std::string> Strings(std::string_view name) const;

  // Returns true if `arg` ("--name" or "-x") is a flag whose value is the next argument. Unknown
  // flags are assumed to take a value.
  bool TakesNext(std::string_view arg) const;

 private:
  struct Value {
    const FlagSpec* spec;
    std::string text;
    bool changed = false;
  };
  // Returns the flag with this one-letter form, or null.
  const Value* Short(char shorthand) const;
  // These two parse the flag args[i], and advance `i` if the flag's value is the next argument.
  std::optional<std::string> ParseLong(const std::vector<std::string>& args, size_t& i);
  std::optional<std::string> ParseShort(const std::vector<std::string>& args, size_t& i);

  std::map<std::string, Value, std::less<>> values_;
  bool help_wanted_ = false;
};

// Returns the flag list of a help text, with one aligned line for each flag, sorted by name. Hidden
// flags are included only if `with_hidden` is true.
std::string FlagUsages(const std::vector<FlagSpec>& flags, bool with_hidden = false);

}  // namespace mainstay::cmd
