// The table of etcd's errors, which maps each Error to its gRPC code and its text, and back.
//
// etcd's protocols identify an error by its text, so the texts must match etcd's byte for byte.
// Clients use the code to decide whether to retry.
//
// Threads     All functions are thread-safe.
// Sources     etcd: api/v3rpc/rpctypes/error.go.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "base/common/error.h"
#include "base/common/status.h"

namespace mainstay {

// Most errors of an etcd server begin with these words, also those that the table does not list.
inline constexpr std::string_view kEtcdServerPrefix = "etcdserver: ";

// Returns the gRPC status code of `error`.
absl::StatusCode ErrorCode(Error error);
// Returns the text that clients receive for `error`, which is empty for kOk.
std::string_view ErrorText(Error error);
// Returns the text that etcd's peer protocol and offline tools use for `error`.
std::string_view InternalErrorText(Error error);
// Returns a Status with the code and the text of `error`.
Status EtcdStatus(Error error);
// Formats `status` as gRPC for Go does: "rpc error: code = NotFound desc = ...".
std::string RpcErrorText(const Status& status);

// Reverses ErrorText(), InternalErrorText() and RpcErrorText(). Returns nullopt for any other text,
// also if it is empty or merely contains the text of an error.
std::optional<Error> ErrorFromText(std::string_view text);
// Returns the error that a server has reported with `status`, or nullopt if `status` is OK or is
// another failure. Annotate() does not change the result.
std::optional<Error> EtcdErrorOf(const Status& status);

}  // namespace mainstay
