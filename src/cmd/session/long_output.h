// LongOutput collects the text of a command, and hands it on in pieces while it grows. A large
// response is thereby printed through a buffer that stays in the processor's cache.
//
// Threads     A LongOutput is not thread-safe.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <utility>

namespace mainstay::cmd {

class LongOutput {
 public:
  using Sink = void (*)(std::string_view text);

  // Without a `sink`, Finish() returns the whole text.
  explicit LongOutput(Sink sink = nullptr) : sink_(sink) {}

  // Appends `text`. If the buffer is too full for it, first passes the buffer to the sink.
  LongOutput& operator<<(std::string_view text);
  // Returns the end of the text, which the sink has not received.
  std::string Finish() { return std::move(text_); }

 private:
  const Sink sink_;
  std::string text_;
};

}  // namespace mainstay::cmd
