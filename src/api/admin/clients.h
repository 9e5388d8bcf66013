// The helpers that clients.cc and leases.cc share.
#pragma once

#include <cstdint>
#include <string_view>

#include "proto/mainstay/clients.pb.h"

namespace mainstay::api::admin {

// Returns the ClientName of the connection `id`, without the member's name.
ClientName NameOfClient(uint32_t id, std::string_view address, std::string_view user);

}  // namespace mainstay::api::admin
