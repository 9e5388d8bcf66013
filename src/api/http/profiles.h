// Serves CPU and heap profiles under /debug/pprof/, in the format that `go tool pprof URL` reads.
//
// Threads     A request is handled on its event loop. Profiles are encoded on the maintenance pool.
// Limits      Only one CPU profile and one heap profile can be in progress at a time. A CPU profile
//             lasts at most one hour.
// Sources     Go: net/http/pprof.
#pragma once

#include <memory>
#include <string_view>

#include "api/http/exchange.h"
#include "api/rpc/loop.h"
#include "net/http/http.h"

namespace mainstay::http {

inline constexpr std::string_view kProfilesPath = "/debug/pprof";

// Returns an object that receives the rest of the HTTP request and then responds with the requested
// profile.
// REQUIRES: the request's path starts with kProfilesPath.
std::unique_ptr<net::StreamSink> ServeProfile(api::Loop& loop, ExchangePtr exchange);

}  // namespace mainstay::http
