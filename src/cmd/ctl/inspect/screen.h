// Screen takes over the terminal for a live view, through ncurses.
//
// Threads     Only one Screen may exist, and only one thread may use it.
#pragma once

#include <chrono>
#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <vector>

namespace mainstay::cmd {

struct ScreenLine {
  std::string text;  // Printable ASCII.
  bool heading = false;
};

// Returns the width of the terminal on stdout, or nullopt if there is none.
std::optional<size_t> TerminalColumns();

class Screen {
 public:
  // These results of ReadKey() are not characters.
  static constexpr int kNoKey = -1;
  static constexpr int kClosed =
      -2;  // The terminal is gone, or a signal asked the process to exit.

  // Returns null unless stdin and stdout are a terminal of a known type that can move its cursor.
  static std::unique_ptr<Screen> Open();
  // Restores the terminal's content and settings.
  virtual ~Screen() = default;

  virtual size_t rows() const = 0;
  virtual size_t columns() const = 0;
  // Replaces the content of the screen. Text that does not fit is cut off.
  virtual void Draw(const std::vector<ScreenLine>& lines) = 0;
  // Waits up to `wait` for a key and returns it. A change of the terminal's size counts as a key, so that
  // the caller draws again.
  virtual int ReadKey(std::chrono::milliseconds wait) = 0;
};

}  // namespace mainstay::cmd
