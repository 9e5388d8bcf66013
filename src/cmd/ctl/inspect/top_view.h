// Lays out a sample of `mainstayctl top`, as text or on a screen.
#pragma once

#include <string>
#include <string_view>

#include "base/common/status.h"
#include "cmd/ctl/inspect/screen.h"
#include "cmd/session/session.h"
#include "proto/mainstay/usage.pb.h"

namespace mainstay::cmd {

// In the live view, each of these keys shows one table alone.
inline constexpr std::string_view kTopTableKeys = "rwknlc";

// Returns the summary and all tables.
std::string TopText(const Session& session, const TopSample& sample);
// Draws the live view. `only` is the key of the table to show alone, or 0. `problem` is the error
// of the last refresh.
void DrawTop(Screen& screen, const TopSample& sample, int only, const Status& problem);

}  // namespace mainstay::cmd
