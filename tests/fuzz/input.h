// Input splits a fuzzer's bytes into numbers and strings. Once the bytes are used up, it returns
// zeros and empty strings.
#pragma once

#include <algorithm>
#include <cstdint>
#include <initializer_list>
#include <iterator>
#include <string>
#include <string_view>

namespace mainstay::fuzzing {

class Input {
 public:
  Input(const uint8_t* data, size_t size) : left_(reinterpret_cast<const char*>(data), size) {}
  bool empty() const { return left_.empty(); }
  // Consumes one byte and returns it. Returns 0 if no input is left.
  uint8_t Byte() {
    if (left_.empty()) {
      return 0;
    }
    const auto byte = static_cast<uint8_t>(left_[0]);
    left_.remove_prefix(1);
    return byte;
  }
  // Consumes four bytes and returns them as a big-endian number.
  uint32_t Number() {
    uint32_t value = 0;
    for (int i = 0; i < 4; ++i) {
      value = value << 8 | Byte();
    }
    return value;
  }
  // Consumes up to `bytes` bytes and returns them.
  std::string_view Text(size_t bytes) {
    const std::string_view text = left_.substr(0, bytes);
    left_.remove_prefix(text.size());
    return text;
  }
  std::string_view Rest() { return Text(left_.size()); }
  // Consumes a length and then that many bytes, at most 31, and returns the bytes.
  std::string ShortText() { return std::string(Text(Byte() % 32)); }
  // Consumes one byte, and returns true for one in `n` of its values. Zero gives false.
  bool OneIn(int n) { return Byte() % n == n - 1; }
  // Consumes one byte and returns the element of `choices` that it selects.
  template <class Choices>
  auto Pick(const Choices& choices) {
    return std::data(choices)[Byte() % std::size(choices)];
  }
  template <class T>
  T Pick(std::initializer_list<T> choices) {
    return choices.begin()[Byte() % choices.size()];
  }
  // Returns `bytes` with up to three changes, each of which replaces, inserts or removes some bytes.
  // This gets further into a decoder than random bytes would. Half of the results are unchanged.
  std::string Edited(std::string bytes) {
    for (int edits = Byte() % 8 - 4; edits > 0; --edits) {
      const size_t high = Byte();
      const size_t at = (high << 8 | Byte()) % (bytes.size() + 1);
      const uint8_t how = Byte();
      const size_t removed = how >= 240 ? bytes.size() : how % 4;
      bytes.replace(at, removed, Text(how < 160 ? removed : how / 4 % 16));
    }
    return bytes;
  }

 private:
  std::string_view left_;
};

}  // namespace mainstay::fuzzing
