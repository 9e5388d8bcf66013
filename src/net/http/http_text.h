// Helpers for building HTTP responses: date formatting and gzip compression.
//
// Threads     All functions are thread-safe.
#pragma once

#include <string>
#include <string_view>

#include "base/env/clock.h"

namespace mainstay::net {

// Formats `time` for the Date header, as in "Sun, 06 Nov 1994 08:49:37 GMT".
std::string HttpDate(WallTime time);
// Returns true if the given value of an Accept-Encoding header allows gzip.
bool AcceptsGzip(std::string_view accept_encoding);
// Returns `text` compressed in gzip format. REQUIRES: `text` is shorter than 2 GiB.
std::string GzipCompress(std::string_view text);

}  // namespace mainstay::net
