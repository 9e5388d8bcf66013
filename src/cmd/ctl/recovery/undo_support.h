// What the commands `undelete` and `revert` share: their question, their connection and their output.
//
// Errors      A returned int is an exit code. Unless it is kExitOk, the error has been printed.
#pragma once

#include <string>
#include <string_view>

#include "base/common/status.h"
#include "cmd/session/session.h"

namespace mainstay::cmd {

// Returns a paragraph that begins with `label` and is wrapped at kOutputColumns.
std::string LabeledParagraph(std::string_view label, std::string_view text);

// Fails if neither --yes nor --dry-run is set and there is no terminal.
int CheckCanAsk(const FlagSet& flags);
// Asks `question` on the terminal, and returns true if the answer is yes.
bool OperatorAgrees(std::string_view question);

// Opens `to` for writing values of any size, and checks that `command` supports the format of -w.
int ConnectForUndo(std::string_view command, Invocation& in, ConnectedSession& to);
// Returns the exit code for the result of `command`.
int FinishUndo(std::string_view command, const Status& status);

}  // namespace mainstay::cmd
