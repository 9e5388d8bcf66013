#include "cmd/cli/command.h"

#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <csignal>
#include <numeric>
#include <system_error>

#include "base/common/go_text.h"

namespace mainstay::cmd {
namespace {

std::atomic<int> output_error{0};  // The errno of the last failure of Out(), or 0.

// Returns the flags that the last command in `path` inherits from its ancestors, starting with
// those of the root.
std::vector<FlagSpec> InheritedFlags(const std::vector<const Command*>& path) {
  std::vector<FlagSpec> out;
  for (size_t i = 0; i + 1 < path.size(); ++i) {
    out.insert(out.end(), path[i]->inherited_flags.begin(), path[i]->inherited_flags.end());
  }
  return out;
}

std::vector<FlagSpec> OwnFlags(const std::vector<const Command*>& path) {
  std::vector<FlagSpec> out = path.back()->flags;
  out.insert(out.end(), path.back()->inherited_flags.begin(), path.back()->inherited_flags.end());
  return out;
}

std::string PathText(const std::string& program, const std::vector<const Command*>& path) {
  std::string out = program;
  for (size_t i = 1; i < path.size(); ++i) {
    out += " " + path[i]->name;
  }
  return out;
}

// Returns the subcommand that is called `name`, or else the only one whose name starts with `name`.
// Returns null if there is no match or the prefix is ambiguous.
const Command* Match(const Command& parent, std::string_view name) {
  std::vector<const Command*> standard, extensions;
  for (const Command& command : parent.subcommands) {
    if (command.name == name) {
      return &command;
    }
    if (std::string_view(command.name).starts_with(name)) {
      (command.extension ? extensions : standard).push_back(&command);
    }
  }
  const std::vector<const Command*>& matches = standard.empty() ? extensions : standard;
  return matches.size() == 1 ? matches[0] : nullptr;
}

// Returns the index of the first argument that is neither a flag nor the value of a flag. The
// search stops at "--".
std::optional<size_t> FirstPositional(const FlagSet& flags, const std::vector<std::string>& args) {
  for (size_t i = 0; i < args.size(); ++i) {
    const std::string& arg = args[i];
    if (arg == "--") {
      return std::nullopt;
    }
    if (arg.starts_with('-') && arg.size() > 1) {
      i += flags.TakesNext(arg) ? 1 : 0;
    } else if (!arg.empty() && arg[0] != '-') {
      return i;
    }
  }
  return std::nullopt;
}

// Returns the Levenshtein distance between `a` and `b`.
size_t EditDistance(std::string_view a, std::string_view b) {
  std::vector<size_t> row(b.size() + 1);
  std::iota(row.begin(), row.end(), size_t{0});
  for (size_t i = 1; i <= a.size(); ++i) {
    size_t diagonal = row[0];
    row[0] = i;
    for (size_t j = 1; j <= b.size(); ++j) {
      const size_t above = row[j];
      row[j] = std::min({above + 1, row[j - 1] + 1, diagonal + (a[i - 1] == b[j - 1] ? 0 : 1)});
      diagonal = above;
    }
  }
  return row[b.size()];
}

// Returns the "Did you mean this?" text for a mistyped command, or an empty string if no command
// has a similar name.
std::string Suggestions(const Command& root, std::string_view typed) {
  std::string names;
  for (const Command& command : root.subcommands) {
    // etcdctl allows two edits, which turn almost any short word into a name such as `du` or `top`.
    const size_t edits_max = command.extension ? std::min<size_t>(command.name.size() / 3, 2) : 2;
    if (EditDistance(typed, command.name) <= edits_max ||
        std::string_view(command.name).starts_with(typed)) {
      names += "\t" + command.name + "\n";
    }
  }
  return names.empty() ? "" : "\n\nDid you mean this?\n" + names;
}

std::string CommandList(const Command& command) {
  size_t width = 11;
  std::vector<std::string> groups;
  for (const Command& sub : command.subcommands) {
    width = std::max(width, sub.name.size());
    if (!sub.hidden && std::ranges::count(groups, sub.group) == 0) {
      groups.push_back(sub.group);
    }
  }
  std::string out;
  for (const std::string& group : groups) {
    out += "\n" + (group.empty() ? "Available Commands:" : group) + "\n";
    std::vector<const Command*> sorted;
    for (const Command& sub : command.subcommands) {
      if (sub.group == group && !sub.hidden) {
        sorted.push_back(&sub);
      }
    }
    std::ranges::sort(sorted, {}, &Command::name);
    for (const Command* sub : sorted) {
      out += fmt::format("  {:<{}} {}\n", sub->name, width, sub->summary);
    }
  }
  return out;
}

std::string UsageLine(const std::string& program, const std::vector<const Command*>& path) {
  const Command& command = *path.back();
  std::string line = PathText(program, path);
  if (!command.arguments.empty()) {
    line += " " + command.arguments;
  }
  return command.plain_usage_line ? line : line + " [flags]";
}

// Returns the line of the help text that tells the user to run the `options` command for the global
// flags. Returns "" if this binary has no such command.
std::string OptionsHint(const std::string& program, const Command& root) {
  if (std::ranges::find(root.subcommands, "options", &Command::name) == root.subcommands.end()) {
    return "";
  }
  return fmt::format(
      "Use \"{} options\" for a list of global command-line options (applies to all commands).\n",
      program);
}

int PrintHelp(const std::string& program, const std::vector<const Command*>& path) {
  Out(HelpText(program, path));
  return kExitOk;
}

int UsageError(const std::string& program,
               const std::vector<const Command*>& path,
               std::string_view text) {
  Fail(kExitError, text);
  Err(UsageText(program, path) + "\n");
  return kExitError;
}

}  // namespace

CommandMatch FindCommand(const Command& root, const std::vector<std::string>& args) {
  CommandMatch found{.path = {&root}, .rest = args};
  FlagSet flags;
  while (true) {
    const Command& at = *found.path.back();
    flags.Add(at.inherited_flags);
    FlagSet here = flags;
    here.Add(at.flags);
    const std::optional<size_t> first = FirstPositional(here, found.rest);
    const Command* next = first.has_value() ? Match(at, found.rest[*first]) : nullptr;
    if (next == nullptr) {
      return found;
    }
    found.rest.erase(found.rest.begin() + static_cast<ptrdiff_t>(*first));
    found.path.push_back(next);
  }
}

std::string UsageText(const std::string& program, const std::vector<const Command*>& path) {
  const Command& command = *path.back();
  const std::string name = PathText(program, path);
  std::string out = "Usage:\n";
  if (command.run) {
    out += "  " + UsageLine(program, path) + "\n";
  }
  if (!command.subcommands.empty()) {
    out += "  " + name + " [command]\n";
    out +=
        (command.examples.empty() ? "" : "\nExamples:\n" + command.examples) + CommandList(command);
  }
  std::vector<FlagSpec> own = OwnFlags(path);
  if (path.size() > 1) {
    const std::string help_usage = "help for " + command.name;
    own.push_back({.name = "help", .shorthand = 'h', .type = FlagType::kBool, .usage = help_usage});
    out += "\nFlags:\n" + FlagUsages(own);
  }
  if (const std::string inherited = FlagUsages(InheritedFlags(path)); !inherited.empty()) {
    out += "\nGlobal Flags:\n" + inherited;
  }
  if (!command.subcommands.empty()) {
    out +=
        fmt::format("\nUse \"{} [command] --help\" for more information about a command.\n", name);
  }
  return out;
}

std::string HelpText(const std::string& program, const std::vector<const Command*>& path) {
  const Command& command = *path.back();
  const std::string& text = command.description.empty() ? command.summary : command.description;
  return text + "\n\n" + UsageText(program, path) + OptionsHint(program, *path.front());
}

namespace {

int RunHelp(const std::string& program,
            const Command& root,
            const std::vector<std::string>& topic) {
  const CommandMatch found = FindCommand(root, topic);
  if (found.path.size() == 1 && !topic.empty()) {
    std::string names;
    for (const std::string& word : topic) {
      names += (names.empty() ? "`" : " `") + word + "`";
    }
    Err(fmt::format("Unknown help topic [{}]\n", names) + UsageText(program, {&root}) + "\n");
    return ActsAsEtcdTool(program) ? kExitOk : kExitError;
  }
  return PrintHelp(program, found.path);
}

// Reports that the first argument names no subcommand, and returns the exit code.
int UnknownCommand(const Invocation& in) {
  const std::string& typed = in.args[0];
  const auto other = in.command->elsewhere.find(typed);
  const bool is_elsewhere = other != in.command->elsewhere.end();
  Fail(kExitError, fmt::format("unknown command {} for \"{}\"{}", GoQuote(typed), in.path,
                               is_elsewhere ? "" : Suggestions(*in.command, typed)));
  Err(fmt::format("Run '{} --help' for usage.\n", in.path));
  if (is_elsewhere) {
    Hint(other->second);
  }
  return kExitError;
}

// Prints a hint if one of `args` is a flag whose name is almost that of a known flag.
void SuggestFlag(const Invocation& in,
                 std::vector<FlagSpec> known,
                 const std::vector<std::string>& args) {
  known.insert(known.end(), in.inherited.begin(), in.inherited.end());
  for (const std::string& arg : args) {
    const std::string typed = arg.starts_with("--") ? arg.substr(2, arg.find('=') - 2) : "";
    const auto distance = [&typed](const FlagSpec& flag) { return EditDistance(typed, flag.name); };
    const auto best = std::ranges::min_element(known, {}, distance);
    if (best != known.end() && best->name != typed &&
        distance(*best) <= std::min<size_t>(typed.size() / 3, 2)) {
      Hint(fmt::format("did you mean --{} instead of --{}?", best->name, typed));
    }
  }
}

}  // namespace

int RunCommandLine(const std::string& program,
                   const Command& root,
                   const std::vector<std::string>& args) {
  if (args.size() == 1 && args[0] == "--version" && !ActsAsEtcdTool(program)) {
    return RunCommandLine(program, root, {"version"});
  }
  CommandMatch found = FindCommand(root, args);
  Invocation invocation;
  invocation.program = program;
  invocation.root = &root;
  invocation.command = found.path.back();
  invocation.path = PathText(program, found.path);
  invocation.inherited = InheritedFlags(found.path);
  const std::vector<FlagSpec> own = OwnFlags(found.path);
  invocation.flags.Add(invocation.inherited);
  invocation.flags.Add(own);
  const std::optional<std::string> error =
      invocation.flags.Parse(found.rest, invocation.args, invocation.dash);
  if (invocation.flags.help_wanted() && !error) {
    return PrintHelp(program, found.path);
  }
  const bool is_root = found.path.size() == 1;
  const bool mistyped = !invocation.args.empty() && (is_root || !invocation.command->run);
  // etcdctl reports a bad flag first, and prints the help for a mistyped subcommand.
  const bool as_etcd =
      ActsAsEtcdTool(program) && std::ranges::none_of(found.path, &Command::extension);
  if (mistyped && (!as_etcd || (is_root && !error))) {
    return UnknownCommand(invocation);
  }
  if (error) {
    const int code = UsageError(program, found.path, *error);
    SuggestFlag(invocation, own, found.rest);
    return code;
  }
  if (mistyped) {
    const int code = PrintHelp(program, found.path);
    Hint(fmt::format("nothing was done, because `{}` has no command {}", invocation.path,
                     GoQuote(invocation.args[0])));
    return code;
  }
  if (invocation.command->name == "help" && found.path.size() == 2) {
    return RunHelp(program, root, invocation.args);
  }
  if (!invocation.command->run) {
    return PrintHelp(program, found.path);
  }
  const int code = invocation.command->run(invocation);
  // Otherwise a dump to a full disk would look complete.
  return code == 0 && output_error != 0 ? Fail(1, "failed to write the output: " +
                                                      std::system_category().message(output_error))
                                        : code;
}

bool ActsAsEtcdTool(std::string_view program) {
  return program == "etcdctl" || program == "etcdutl";
}

void Hint(std::string_view text) {
  Err(fmt::format("Hint: {}\n", text));
}

int Fail(int code, std::string_view text) {
  Err(fmt::format("Error: {}\n", text));
  return code;
}

void Out(std::string_view text) {
  const bool written =
      std::fwrite(text.data(), 1, text.size(), stdout) == text.size() && std::fflush(stdout) == 0;
  if (!written && errno == EPIPE) {
    // The reader of stdout has gone away, so terminate with SIGPIPE, as etcdctl does. Otherwise
    // `watch | head` would never exit. The signal must be raised by hand, because main() ignores
    // SIGPIPE to survive closed sockets.
    std::signal(SIGPIPE, SIG_DFL);
    std::raise(SIGPIPE);
  } else if (!written && errno != EBADF) {  // Whoever closes stdout wants no output.
    output_error = errno;
  }
}

void Err(std::string_view text) {
  std::fwrite(text.data(), 1, text.size(), stderr);
}

}  // namespace mainstay::cmd
