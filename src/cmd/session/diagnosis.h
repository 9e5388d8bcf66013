// Explains why a command failed. Errors such as "context deadline exceeded" keep etcdctl's wording,
// which often hides the cause. This module prints additional lines that begin with "Hint: " and
// name the cause and the next step.
//
// Role        When a request gets no response, its endpoint is recorded, and is probed after the
//             command has failed. A short probe may give the hint earlier (decision D169).
// Threads     All functions are thread-safe.
#pragma once

#include <string>

#include "base/common/status.h"
#include "mainstay/client.h"

namespace mainstay::cmd {

// Records that `endpoint` did not respond, so that ExplainFailure() probes it later. This is the
// callback for client::Options::on_no_response.
//
// While the request is still waiting, this function probes the endpoint itself and may print a hint,
// at most once for each endpoint and value of `waiting`.
void NoteNoResponse(const client::Options& options,
                    const std::string& endpoint,
                    client::Options::Waiting waiting);

// Records the latest error that was shown to the user, so that ExplainFailure() can add advice for
// it.
void NoteShownError(const Status& status);

// Explains a failed command. If `exit_code` is not 0, it spends at most a few seconds probing the
// endpoints that did not respond. It then prints hints to stderr, with the most important hint
// last. Returns `exit_code` unchanged.
int ExplainFailure(int exit_code);

}  // namespace mainstay::cmd
