// Explains why a command failed. etcdctl's errors, such as "context deadline exceeded", stay as they
// are. After them come lines that begin with "Hint: " and name the cause and the next step.
//
// Role     A call that fails is only recorded. The endpoints are probed when the command has ended,
//          so that a diagnosis never delays a command that goes on.
// Threads  Any.
#pragma once

#include <string>

#include "base/common/status.h"
#include "mainstay/client.h"

namespace mainstay::cli {

// The callback for client::Options::on_no_response. If the call still waits, this probes the
// endpoint and prints the hint at once, because the command may never end.
void NoteNoResponse(const client::Options& options, const std::string& endpoint, bool still_waits);

// Records an error that the user is shown.
void NoteShownError(const Status& status);

// Forgets the recorded endpoints. For a command whose own last line says what to do.
void SuppressHints();

// If `exit_code` is not 0, probes the recorded endpoints for a few seconds at most and prints the
// hints to stderr, the most important one last. Returns `exit_code`.
int ExplainFailure(int exit_code);

}  // namespace mainstay::cli
