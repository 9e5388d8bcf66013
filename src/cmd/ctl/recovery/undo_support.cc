#include "cmd/ctl/recovery/undo_support.h"

#include <fmt/format.h>
#include <unistd.h>

#include <cstdint>
#include <cstdlib>
#include <iostream>
#include <utility>

#include "base/common/error_table.h"
#include "base/common/text.h"
#include "cmd/ctl/admin_output.h"

namespace mainstay::cmd {
namespace {

// Lifts the client's limit on requests unless the operator has set one, because the server may have
// accepted larger values. Setting the flag would conflict with its variable.
void LiftSendLimit(FlagSet& flags) {
  // NOLINTNEXTLINE(concurrency-mt-unsafe): before any thread starts
  if (!flags.Changed("max-request-bytes") && std::getenv("ETCDCTL_MAX_REQUEST_BYTES") == nullptr) {
    static_cast<void>(flags.Set("max-request-bytes", std::to_string(INT32_MAX)));
  }
}

}  // namespace

std::string LabeledParagraph(std::string_view label, std::string_view text) {
  std::string out, line(label);
  for (const std::string& word : Split(text, ' ')) {
    if (line.size() > label.size() && line.size() + 1 + word.size() > kOutputColumns) {
      out += std::exchange(line, std::string(label.size(), ' ')) + "\n";
    }
    line += " " + word;
  }
  return out + line + "\n";
}

int CheckCanAsk(const FlagSet& flags) {
  if (!flags.Bool("yes") && !flags.Bool("dry-run") && ::isatty(STDIN_FILENO) == 0) {
    return Fail(
        kExitBadArguments,
        "there is no terminal to ask on; see the plan with --dry-run, and accept it with --yes");
  }
  return kExitOk;
}

bool OperatorAgrees(std::string_view question) {
  Err(fmt::format("\n{} [y/N] ", question));
  std::string answer;
  std::getline(std::cin, answer);
  const std::string_view word = Trim(answer);
  return word == "y" || word == "Y" || word == "yes";
}

int ConnectForUndo(std::string_view command, Invocation& in, ConnectedSession& to) {
  LiftSendLimit(in.flags);
  MS_RETURN_IF_FAILED(to.Open(in));
  if (const Format format = to.session.printer().format();
      format == Format::kFields || format == Format::kProtobuf) {
    return Fail(kExitBadFeature,
                fmt::format("{} supports only -w simple, table and json", command));
  }
  return kExitOk;
}

int FinishUndo(std::string_view command, const Status& status) {
  if (absl::IsUnimplemented(status) && Message(status).starts_with("rpc error")) {
    return FailAdminCall(status);
  }
  if (status.ok()) {
    return kExitOk;
  }
  if (EtcdErrorOf(status) == Error::kPermissionDenied || EtcdErrorOf(status) == Error::kUserEmpty) {
    return Fail(kExitError,
                fmt::format("{}; {} needs a --user with the root role", Message(status), command));
  }
  // Only the first line is wrapped. Further lines are short or belong to a list.
  const std::string_view text = Message(status);
  const std::string_view first = text.substr(0, text.find('\n'));
  constexpr std::string_view kLabel = "Error: ";
  const std::string wrapped = LabeledParagraph(Trim(kLabel), first).substr(kLabel.size());
  return Fail(kExitError, fmt::format("{}{}", Trim(wrapped), text.substr(first.size())));
}

}  // namespace mainstay::cmd
