// Builds Range, Put and DeleteRange requests from command-line flags and arguments. The `get`,
// `put` and `del` commands use these functions, and so does `txn`, whose input lines have the same
// syntax.
//
// Errors      Functions that return int return kExitOk on success. Otherwise they print the error
//             and return its exit code.
// Threads     The functions are called from the main thread.
#pragma once

#include <vector>

#include "cmd/cli/command.h"
#include "proto/etcdserverpb/rpc.pb.h"

namespace mainstay::cmd {

// These functions return the flags of the `get`, `put` and `del` commands.
const std::vector<FlagSpec>& GetFlags();
const std::vector<FlagSpec>& PutFlags();
const std::vector<FlagSpec>& DeleteFlags();

// Fills `request` from the flags and arguments of `get`.
int MakeGet(const FlagSet& flags,
            const std::vector<std::string>& args,
            etcdserverpb::RangeRequest& request);
// Fills `request` from the flags and arguments of `put`. If `args` has no value and `use_stdin` is
// true, the value is read from stdin.
int MakePut(const FlagSet& flags,
            const std::vector<std::string>& args,
            bool use_stdin,
            etcdserverpb::PutRequest& request);
// Fills `request` from the flags and arguments of `del`. If a range end is given without --range,
// it prints a warning and sleeps for two seconds, as etcdctl does.
int MakeDelete(const FlagSet& flags,
               const std::vector<std::string>& args,
               etcdserverpb::DeleteRangeRequest& request);

// Parses the value of --consistency. Sets `serializable` to true for "s" and to false for "l"
// (linearizable), and fails for any other value.
int ParseConsistency(const std::string& text, bool& serializable);

}  // namespace mainstay::cmd
