// The table cells that `clients` and `top` share.
#pragma once

#include <string>
#include <vector>

#include "proto/mainstay/clients.pb.h"

namespace mainstay::cmd {

// Returns the ID, the member, the address and the user of a connection. A group has the number of
// its connections and of its members instead, in parentheses.
std::vector<std::string> ClientCells(const ClientConnection& row);

}  // namespace mainstay::cmd
