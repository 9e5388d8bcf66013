// Describes one write for the console. This is the only way in which parts of values reach a browser.
//
// Threads     DescribeKeyChange() is thread-safe.
// Sources     Decision D166.
#pragma once

#include <cstdint>
#include <string>

#include "base/common/status.h"
#include "cmd/session/session.h"

namespace mainstay::cmd {

// Says which values the console may compare. The data of Secrets is always hidden.
enum class ConsoleDiffs : uint8_t { kNone, kObjects, kAll };

// Compares the last write of `key` up to `revision` with the version before it. It needs no quorum.
// Returns a JSON object. Its field "diff" has the diff, or a sentence that says why there is none.
// The optional fields "what" and "manager" are those of ChangeSummary.
StatusOr<std::string> DescribeKeyChange(const ConnectedSession& cluster,
                                        ConsoleDiffs allowed,
                                        const std::string& key,
                                        int64_t revision);

}  // namespace mainstay::cmd
