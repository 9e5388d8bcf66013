// Builds protobuf messages of any type from a fuzzer's input.
//
// Random field values would rarely pass validation or refer to anything that exists. The name of a field
// therefore selects a short list of likely values, such as a few keys or the recent revisions. Now and
// then, a field gets an extreme or arbitrary value instead.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "google/protobuf/message.h"

#include "member/server/server.h"
#include "tests/fuzz/input.h"

namespace mainstay::fuzzing {

// The password of all users that the requests create.
inline constexpr char kPassword[] = "secret";

// Returns an empty message of the type with this full name.
std::unique_ptr<google::protobuf::Message> NewMessage(std::string_view type);

// Returns an encoded message of the type with this full name. Its revisions and member IDs are near
// those of `server`.
std::string BuildMessage(std::string_view type, const member::Server& server, Input& in);

// Returns the ID of a member of the cluster.
MemberId PickMember(const member::Server& server, Input& in);

}  // namespace mainstay::fuzzing
