// OverheadBudget limits the memory that the protocols hold for the established connections of one
// event loop, beyond that of an idle connection. Examples are incomplete TLS records, header fields
// that are only announced, and frames that the client does not read.
//
// Role        The MemoryBudget covers requests and responses, and can refuse them one by one. This
//             memory belongs to no request, so only closing the connection frees it. The newest
//             connections are closed first, which spares the long-lived ones of API servers and
//             peers.
// Invariants  The connections hold at most `bytes_max`, plus what a single read allocates.
// Threads     It is used on the loop's thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>
#include <utility>

#include "base/common/log.h"

namespace mainstay::net {

class OverheadBudget {
 public:
  // The connection that holds memory.
  class Holder {
   public:
    virtual ~Holder() = default;
    // Closes the connection, which must call Release().
    virtual void Close() = 0;
  };

  // `port` names the server in log lines.
  OverheadBudget(size_t bytes_max, std::string port)
      : bytes_max_(bytes_max), port_(std::move(port)) {}

  // Returns the number by which a new connection identifies itself.
  uint64_t NextNumber() { return ++numbered_; }

  // Records that a connection holds `bytes`. If that exceeds the budget, closes connections until a
  // quarter of it is free. They may include this one.
  void Charge(uint64_t number, Holder& holder, size_t bytes) {
    Share& share = shares_[number];
    bytes_ = bytes_ - share.bytes + bytes;
    share = {&holder, bytes};
    if (bytes_ <= bytes_max_) {
      return;
    }
    const size_t holders = shares_.size();
    while (bytes_ > bytes_max_ / 4 * 3) {
      shares_.rbegin()->second.holder->Close();
    }
    MS_LOG(kWarn, "closed connections that hold incomplete input or unread output")
        .Str("endpoint", port_)
        .Unsigned("closed", holders - shares_.size())
        .Str("advice", "look for stalled or hostile clients, or give the member more memory");
  }

  // Records that a connection holds nothing.
  void Release(uint64_t number) {
    if (const auto found = shares_.find(number); found != shares_.end()) {
      bytes_ -= found->second.bytes;
      shares_.erase(found);
    }
  }

 private:
  struct Share {
    Holder* holder = nullptr;
    size_t bytes = 0;
  };

  const size_t bytes_max_;
  const std::string port_;
  std::map<uint64_t, Share> shares_;
  size_t bytes_ = 0;
  uint64_t numbered_ = 0;
};

}  // namespace mainstay::net
