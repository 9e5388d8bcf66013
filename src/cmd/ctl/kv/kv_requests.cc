#include "cmd/ctl/kv/kv_requests.h"

#include <fmt/format.h>

#include <chrono>
#include <iostream>
#include <iterator>
#include <thread>

#include "absl/strings/ascii.h"

#include "base/common/go_text.h"
#include "mainstay/client.h"

namespace mainstay::cmd {
namespace {

namespace pb = ::etcdserverpb;

constexpr std::string_view kBothRanges =
    "`--prefix` and `--from-key` cannot be set at the same time, choose one";
constexpr std::string_view kTooManyForRange =
    "too many arguments, only accept one argument when `--prefix` or `--from-key` is set";
const std::string kOpenEnd(1, '\0');

// Sets the key and range end of `request` from the arguments, --prefix and --from-key. With either
// flag, an empty key selects all keys.
template <class Request>
void SetRange(const FlagSet& flags, const std::vector<std::string>& args, Request& request) {
  const bool prefix = flags.Bool("prefix");
  const bool from_key = flags.Bool("from-key");
  request.set_key(args[0]);
  if (args.size() > 1) {
    request.set_range_end(args[1]);
  }
  if (args[0].empty() && (prefix || from_key)) {
    request.set_key(kOpenEnd);
    request.set_range_end(kOpenEnd);
  } else if (prefix) {
    request.set_range_end(client::PrefixEnd(args[0]));
  } else if (from_key) {
    request.set_range_end(kOpenEnd);
  }
}

int SetSort(const FlagSet& flags, pb::RangeRequest& request) {
  const std::string order = absl::AsciiStrToUpper(flags.String("order"));
  if (order == "ASCEND") {
    request.set_sort_order(pb::RangeRequest::ASCEND);
  } else if (order == "DESCEND") {
    request.set_sort_order(pb::RangeRequest::DESCEND);
  } else if (!order.empty()) {
    return Fail(kExitBadFeature, fmt::format("bad sort order {}", flags.String("order")));
  }
  const std::string target = absl::AsciiStrToUpper(flags.String("sort-by"));
  if (target == "CREATE") {
    request.set_sort_target(pb::RangeRequest::CREATE);
  } else if (target == "MODIFY") {
    request.set_sort_target(pb::RangeRequest::MOD);
  } else if (target == "VALUE") {
    request.set_sort_target(pb::RangeRequest::VALUE);
  } else if (target == "VERSION") {
    request.set_sort_target(pb::RangeRequest::VERSION);
  } else if (!target.empty() && target != "KEY") {
    return Fail(kExitBadFeature, fmt::format("bad sort target {}", flags.String("sort-by")));
  }
  // Remove a request for ascending key order, as etcd's Go client does. The server returns keys in
  // that order anyway, and an explicit request would make it sort them needlessly.
  if (request.sort_target() == pb::RangeRequest::KEY &&
      request.sort_order() == pb::RangeRequest::ASCEND) {
    request.set_sort_order(pb::RangeRequest::NONE);
  }
  return kExitOk;
}

int SetRevisionFilters(const FlagSet& flags, pb::RangeRequest& request) {
  const auto positive = [&](std::string_view name) {
    return std::max<int64_t>(flags.Int(name), 0);
  };
  request.set_min_create_revision(positive("min-create-rev"));
  request.set_max_create_revision(positive("max-create-rev"));
  request.set_min_mod_revision(positive("min-mod-rev"));
  request.set_max_mod_revision(positive("max-mod-rev"));
  if (request.max_create_revision() > 0 &&
      request.min_create_revision() > request.max_create_revision()) {
    return Fail(kExitBadFeature,
                fmt::format("getMinCreateRev(={}) > getMaxCreateRev(={})",
                            request.min_create_revision(), request.max_create_revision()));
  }
  if (request.max_mod_revision() > 0 && request.min_mod_revision() > request.max_mod_revision()) {
    return Fail(kExitBadFeature,
                fmt::format("getMinModRev(={}) > getMaxModRev(={})", request.min_mod_revision(),
                            request.max_mod_revision()));
  }
  return kExitOk;
}

}  // namespace

const std::vector<FlagSpec>& GetFlags() {
  using enum FlagType;
  static const auto& flags = *new std::vector<FlagSpec>{
      {"consistency", 0, kString, "l",
       "l for a linearizable read, or s for a serializable read, which may be stale"},
      {"order", 0, kString, "", "sort order of the results: ASCEND or DESCEND"},
      {"sort-by", 0, kString, "",
       "field to sort the results by: CREATE, KEY, MODIFY, VALUE or VERSION"},
      {"limit", 0, kInt, "0", "maximum number of keys to return (0 means no limit)"},
      {"prefix", 0, kBool, "false", "read all keys that start with <key>"},
      {"from-key", 0, kBool, "false",
       "read all keys that are greater than or equal to <key> in byte order"},
      {"rev", 0, kInt, "0",
       "read the keys as they were at this revision (0 means the current revision)"},
      {"keys-only", 0, kBool, "false", "return the keys without their values"},
      {"count-only", 0, kBool, "false", "return only the number of keys (requires -w fields)"},
      {"print-value-only", 0, kBool, "false",
       "print values without their keys (requires -w simple)"},
      {"min-create-rev", 0, kInt, "0",
       "return only keys that were created at or after this revision"},
      {"max-create-rev", 0, kInt, "0",
       "return only keys that were created at or before this revision"},
      {"min-mod-rev", 0, kInt, "0",
       "return only keys that were last modified at or after this revision"},
      {"max-mod-rev", 0, kInt, "0",
       "return only keys that were last modified at or before this revision"},
      {"stream", 0, kBool, "false", "receive the response in chunks, using the RangeStream RPC"}};
  return flags;
}

const std::vector<FlagSpec>& PutFlags() {
  using enum FlagType;
  static const auto& flags = *new std::vector<FlagSpec>{
      {"lease", 0, kString, "0", "hexadecimal ID of the lease to attach the key to"},
      {"prev-kv", 0, kBool, "false", "also print the previous key-value, if the key existed"},
      {"ignore-value", 0, kBool, "false", "keep the key's current value; the key must exist"},
      {"ignore-lease", 0, kBool, "false", "keep the key's current lease; the key must exist"}};
  return flags;
}

const std::vector<FlagSpec>& DeleteFlags() {
  using enum FlagType;
  static const auto& flags = *new std::vector<FlagSpec>{
      {"prefix", 0, kBool, "false", "delete all keys that start with <key>"},
      {"prev-kv", 0, kBool, "false", "also print the deleted keys and values"},
      {"from-key", 0, kBool, "false",
       "delete all keys that are greater than or equal to <key> in byte order"},
      {"range", 0, kBool, "false",
       "confirm the deletion of [key, range_end), which skips the warning and its two-second "
       "delay"}};
  return flags;
}

int ParseConsistency(const std::string& text, bool& serializable) {
  serializable = text == "s";
  if (text != "s" && text != "l") {
    return Fail(kExitBadFeature, fmt::format("unknown consistency flag {}", GoQuote(text)));
  }
  return kExitOk;
}

int MakeGet(const FlagSet& flags, const std::vector<std::string>& args, pb::RangeRequest& request) {
  if (args.empty()) {
    return Fail(kExitBadArguments,
                "get command needs one argument as key and an optional argument as range_end");
  }
  if (flags.Bool("prefix") && flags.Bool("from-key")) {
    return Fail(kExitBadArguments, kBothRanges);
  }
  if (flags.Bool("keys-only") && flags.Bool("count-only")) {
    return Fail(kExitBadArguments,
                "`--keys-only` and `--count-only` cannot be set at the same time, choose one");
  }
  bool serializable = false;
  MS_RETURN_IF_FAILED(ParseConsistency(flags.String("consistency"), serializable));
  if (args.size() > 1 && (flags.Bool("prefix") || flags.Bool("from-key"))) {
    return Fail(kExitBadArguments, kTooManyForRange);
  }
  request.set_serializable(serializable);
  request.set_limit(flags.Int("limit"));
  request.set_revision(std::max<int64_t>(flags.Int("rev"), 0));
  MS_RETURN_IF_FAILED(SetSort(flags, request));
  SetRange(flags, args, request);
  request.set_keys_only(flags.Bool("keys-only"));
  request.set_count_only(flags.Bool("count-only"));
  return SetRevisionFilters(flags, request);
}

int MakePut(const FlagSet& flags,
            const std::vector<std::string>& args,
            bool use_stdin,
            pb::PutRequest& request) {
  static constexpr std::string_view kNeedsValue =
      "put command needs 1 argument and input from stdin or 2 arguments";
  if (args.empty()) {
    return Fail(kExitBadArguments, kNeedsValue);
  }
  const bool ignore_value = flags.Bool("ignore-value");
  if (ignore_value && args.size() > 1) {
    return Fail(kExitBadArguments, "put command needs only 1 argument when 'ignore-value' is set");
  }
  request.set_key(args[0]);
  if (!ignore_value) {
    std::string value;
    if (args.size() > 1) {
      value = args[1];
    } else if (use_stdin) {
      value.assign(std::istreambuf_iterator<char>(std::cin), {});
    }
    if (args.size() == 1 && value.empty()) {
      return Fail(kExitBadArguments, kNeedsValue);
    }
    request.set_value(value);
  }
  const Parsed<int64_t> lease = GoParseInt(flags.String("lease"), 16);
  if (!lease.ok()) {
    return Fail(kExitBadArguments,
                fmt::format("bad lease ID ({}), expecting ID in Hex", lease.error));
  }
  request.set_lease(lease.value);
  request.set_prev_kv(flags.Bool("prev-kv"));
  request.set_ignore_value(ignore_value);
  request.set_ignore_lease(flags.Bool("ignore-lease"));
  return kExitOk;
}

int MakeDelete(const FlagSet& flags,
               const std::vector<std::string>& args,
               pb::DeleteRangeRequest& request) {
  if (args.empty() || args.size() > 2) {
    return Fail(kExitBadArguments,
                "del command needs one argument as key and an optional argument as range_end");
  }
  if (flags.Bool("prefix") && flags.Bool("from-key")) {
    return Fail(kExitBadArguments, kBothRanges);
  }
  if (args.size() > 1) {
    if (flags.Bool("prefix") || flags.Bool("from-key")) {
      return Fail(kExitBadArguments, kTooManyForRange);
    }
    if (!flags.Bool("range")) {
      Err(fmt::format(
          "Warning: Keys between {} and {} will be deleted. Please interrupt the command "
          "within next 2 seconds to cancel. You can provide `--range` flag to avoid the "
          "delay.\n",
          GoQuote(args[0]), GoQuote(args[1])));
      std::this_thread::sleep_for(std::chrono::seconds(2));  // Give the user time to cancel.
    }
  }
  SetRange(flags, args, request);
  request.set_prev_kv(flags.Bool("prev-kv"));
  return kExitOk;
}

}  // namespace mainstay::cmd
