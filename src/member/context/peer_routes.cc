#include "member/context/peer_routes.h"

#include <algorithm>
#include <string>
#include <utility>

#include "base/common/check.h"
#include "base/common/error_table.h"

namespace mainstay::member {

transport::CallResponse TextResponse(int status, std::string_view text) {
  return {status, "text/plain; charset=utf-8", std::string(text) + "\n"};
}

PeerRoutes::PeerRoutes(std::function<Status()> check_store)
    : check_store_(std::move(check_store)) {}

void PeerRoutes::Add(transport::Route route, Needs needs, Handler handler) {
  // Serve() takes the first match, so an overlap would silently hide one of the two routes.
  for (const Entry& entry : entries_) {
    MS_CHECK_MSG(!entry.route.Matches(route.path) && !route.Matches(entry.route.path), route.path);
  }
  entries_.push_back({route, needs, std::move(handler)});
}

void PeerRoutes::Serve(PeerCall call) const {
  const auto entry = std::ranges::find_if(
      entries_, [&call](const Entry& one) { return one.route.Matches(call.request.path); });
  if (entry == entries_.end()) {
    return call.respond(TextResponse(kHttpNotFound, ErrorText(Error::kPageNotFound)));
  }
  if (call.request.method != entry->route.method) {
    return call.respond(TextResponse(kHttpMethodNotAllowed, "Method Not Allowed"));
  }
  // A peer must not copy, or compare itself with, a store that is known to be faulty.
  if (entry->needs == Needs::kHealthyStore) {
    if (const Status status = check_store_(); !status.ok()) {
      return call.respond(TextResponse(kHttpUnavailable, Message(status)));
    }
  }
  entry->handler(std::move(call));
}

}  // namespace mainstay::member
