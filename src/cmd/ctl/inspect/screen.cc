// This file is not part of the unity build, because curses.h defines macros with common names such as OK.
#include "cmd/ctl/inspect/screen.h"

#define NCURSES_NOMACROS
#include <curses.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <csignal>
#include <cstdio>
#include <utility>

namespace mainstay::cmd {
namespace {

std::atomic<bool> exit_requested{false};

// While it exists, the signals that would end the process set `exit_requested` instead.
class ExitSignals {
 public:
  ExitSignals() {
    for (auto& [number, before] : handlers_) {
      before = std::signal(number, [](int) { exit_requested.store(true); });
    }
  }
  ExitSignals(const ExitSignals&) = delete;
  ExitSignals& operator=(const ExitSignals&) = delete;
  ~ExitSignals() {
    for (const auto& [number, before] : handlers_) {
      std::signal(number, before);
    }
  }

 private:
  std::pair<int, void (*)(int)> handlers_[4] = {
      {SIGHUP, nullptr}, {SIGINT, nullptr}, {SIGQUIT, nullptr}, {SIGTERM, nullptr}};
};

class CursesScreen : public Screen {
 public:
  CursesScreen() = default;
  CursesScreen(const CursesScreen&) = delete;
  CursesScreen& operator=(const CursesScreen&) = delete;
  ~CursesScreen() override {
    if (terminal_ != nullptr) {
      endwin();
      delscreen(terminal_);
    }
  }

  // Returns false if the terminal cannot show a live view.
  bool Start() {
    if (terminal_ == nullptr || tigetstr("cup") == nullptr) {
      return false;
    }
    cbreak();
    noecho();
    curs_set(0);
    // Without this, an arrow key would arrive as several characters.
    keypad(stdscr, true);
    return true;
  }

  size_t rows() const override { return static_cast<size_t>(getmaxy(stdscr)); }
  size_t columns() const override { return static_cast<size_t>(getmaxx(stdscr)); }

  void Draw(const std::vector<ScreenLine>& lines) override {
    werase(stdscr);
    for (size_t row = 0; row < std::min(lines.size(), rows()); ++row) {
      std::string text = lines[row].text;
      text.resize(columns(), ' ');
      wattr_set(stdscr, lines[row].heading ? A_REVERSE : A_NORMAL, 0, nullptr);
      mvwaddstr(stdscr, static_cast<int>(row), 0, text.c_str());
    }
    wrefresh(stdscr);
  }

  int ReadKey(std::chrono::milliseconds wait) override {
    wtimeout(stdscr, static_cast<int>(wait.count()));
    const int key = wgetch(stdscr);
    if (exit_requested.load() || isatty(STDIN_FILENO) == 0) {
      return kClosed;
    }
    return key == ERR ? kNoKey : key;
  }

 private:
  // It comes first, because newterm() installs its own handlers for signals that have none.
  const ExitSignals signals_;
  SCREEN* const terminal_ = newterm(nullptr, stdout, stdin);
};

}  // namespace

std::optional<size_t> TerminalColumns() {
  winsize size{};
  if (ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) != 0 || size.ws_col == 0) {
    return std::nullopt;
  }
  return size.ws_col;
}

std::unique_ptr<Screen> Screen::Open() {
  if (isatty(STDIN_FILENO) == 0 || isatty(STDOUT_FILENO) == 0) {
    return nullptr;
  }
  auto screen = std::make_unique<CursesScreen>();
  return screen->Start() ? std::move(screen) : nullptr;
}

}  // namespace mainstay::cmd
