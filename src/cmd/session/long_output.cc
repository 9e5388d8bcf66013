#include "cmd/session/long_output.h"

namespace mainstay::cmd {

LongOutput& LongOutput::operator<<(std::string_view text) {
  constexpr size_t kPieceBytes = 64 << 10;  // The capacity of a pipe.
  if (sink_ != nullptr && text_.size() + text.size() > kPieceBytes) {
    sink_(text_);
    text_.clear();
  }
  text_ += text;
  return *this;
}

}  // namespace mainstay::cmd
