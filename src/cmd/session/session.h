// Session holds the settings from the global flags and the ETCDCTL_* environment variables, and
// creates clients with those settings.
//
// Role        Every command that contacts a server opens a Session first.
// Errors      Functions that return int return an exit code. If the code is not kExitOk, the
//             function has already printed the error.
// Threads     Session is not thread-safe.
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"

#include "cmd/cli/command.h"
#include "cmd/session/printer.h"
#include "mainstay/client.h"

namespace mainstay::cmd {

// Returns the flags that every mainstayctl command accepts.
const std::vector<FlagSpec>& GlobalFlags();

// Formats an error as etcd's Go client does. Known server errors keep their text, a timeout becomes
// "context deadline exceeded", and most other errors become "rpc error: code = ... desc = ...". The
// error is also recorded for ExplainFailure().
std::string ErrorText(const absl::Status& status);
// Returns kExitOk if a call to the server has succeeded. Otherwise prints the ErrorText() of
// `status` and returns kExitError.
int ExitAfterCall(const absl::Status& status);

// Writes the output of a Printer to stdout and stderr, and returns its exit code.
int Print(const Printed& printed);

// The connection and output settings of one command. Call Open() before any other method.
class Session {
 public:
  // Reads the global flags and the environment, and prompts for a password if one is needed. It
  // does not connect to a server.
  int Open(Invocation& invocation);
  // Creates a client for all configured endpoints, and authenticates if --user is set.
  int Connect(std::unique_ptr<client::Client>& into) const;
  // Like the overload above, but the client uses only `endpoint`.
  int Connect(const std::string& endpoint, std::unique_ptr<client::Client>& into) const;
  // Creates a client for `endpoint` in another cluster. The TLS settings and credentials come from
  // the --dest-* flags, never from this session.
  int ConnectDestination(const FlagSet& flags,
                         const std::string& endpoint,
                         std::unique_ptr<client::Client>& into) const;

  const Printer& printer() const { return *printer_; }
  const std::vector<std::string>& endpoints() const { return options_.endpoints; }
  const client::Options& options() const { return options_; }
  std::chrono::nanoseconds dial_timeout() const { return dial_timeout_; }
  // Returns call options whose timeout is --command-timeout.
  client::CallOptions Timed() const { return {.timeout = command_timeout_}; }
  // Applies --fail-if-missing. Returns kExitMissing if that flag is set, `code` is kExitOk and
  // `missing` is true. Otherwise returns `code`.
  int ExitCode(int code, bool missing) const;
  // Makes the printer omit keys, for --print-value-only.
  void set_values_only() { printer_.emplace(printer_->format(), hex_, true, Out); }

 private:
  int ReadTls(const FlagSet& flags);
  // Sets the user name and password. If `password` is empty, `user` may have the form
  // "name:password". If neither argument contains a password, this method shows `prompt` and reads
  // the password from stdin.
  void SetUser(const std::string& user, const std::string& password, std::string_view prompt);

  client::Options options_;
  std::chrono::nanoseconds dial_timeout_{};
  std::chrono::nanoseconds command_timeout_{};
  bool hex_ = false;
  bool fail_if_missing_ = false;
  std::optional<Printer> printer_;
};

// Sets the global flags from their ETCDCTL_* variables, and warns on stderr about unknown ETCDCTL_*
// variables. Fails if both a flag and its variable are set. `extra_names` lists the variables that
// the command reads itself, without the ETCDCTL_ prefix.
int ApplyEnvironment(Invocation& invocation, const std::vector<std::string_view>& extra_names);

// A session together with a client for all of its endpoints.
struct ConnectedSession {
  Session session;
  std::unique_ptr<client::Client> client;
  // Opens the session and creates the client. Returns an exit code.
  int Open(Invocation& invocation) {
    const int code = session.Open(invocation);
    return code != kExitOk ? code : session.Connect(client);
  }
};

// Prints `prompt` to stderr and returns one line from stdin. If stdin is a terminal, the input is
// not echoed. Returns an empty string at the end of input.
std::string PromptForPassword(std::string_view prompt);

}  // namespace mainstay::cmd
