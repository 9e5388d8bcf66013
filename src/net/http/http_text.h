// Texts and encodings of HTTP responses.
//
// Threads  Any.
#pragma once

#include <string>
#include <string_view>

#include "base/env/clock.h"

namespace mainstay::net {

// The value of a Date field: "Sun, 06 Nov 1994 08:49:37 GMT".
std::string HttpDate(WallTime time);
// True if the value of an Accept-Encoding field allows gzip.
bool AcceptsGzip(std::string_view accept_encoding);
// REQUIRES: `text` is shorter than 2 GiB.
std::string GzipCompress(std::string_view text);

}  // namespace mainstay::net
