// Finds the member that a command-line argument names.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "cmd/session/session.h"

namespace mainstay::cmd {

// Sets `id` to the member that the first argument names, which is a member name or a hexadecimal ID. If a name
// is also the ID of a member, the ID wins. A hexadecimal number that matches no member is passed
// on, so that the server rejects it. For any other text, the function prints an error that lists
// the members. Under the name etcdctl, it first prints `unknown`, which is etcdctl's error for a
// malformed ID. Returns an exit code.
int ResolveMember(const Session& session,
                  client::Client& client,
                  const Invocation& in,
                  std::string_view unknown,
                  uint64_t& id);

}  // namespace mainstay::cmd
