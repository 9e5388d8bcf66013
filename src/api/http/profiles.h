// The endpoints under /debug/pprof/, which `go tool pprof URL` reads.
//
// Threads  The request's loop. Profiles are encoded on the upkeep pool.
// Limits   One CPU profile of at most an hour, and one heap profile, are made at a time.
// Sources  Go: net/http/pprof.
#pragma once

#include <memory>
#include <string_view>

#include "api/http/exchange.h"
#include "api/rpc/loop.h"
#include "net/http/http.h"

namespace mainstay::http {

inline constexpr std::string_view kProfilesPath = "/debug/pprof";

// REQUIRES: the request's path starts with kProfilesPath.
std::unique_ptr<net::StreamSink> ServeProfile(rpc::Loop& loop, ExchangePtr exchange);

}  // namespace mainstay::http
