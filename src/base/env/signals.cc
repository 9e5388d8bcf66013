#include "base/env/signals.h"

#include <unistd.h>

#include <csignal>
#include <cstdlib>
#include <initializer_list>

namespace mainstay {

void ExitOnStopSignals() {
  const sighandler_t exit_now = [](int number) { std::_Exit(128 + number); };
  sigset_t all;
  sigemptyset(&all);
  for (const int number : {SIGTERM, SIGINT, SIGHUP, SIGQUIT}) {
    if (struct sigaction old{};
        ::sigaction(number, nullptr, &old) == 0 && old.sa_handler != SIG_IGN) {
      std::signal(number, ::getpid() == 1 ? exit_now : SIG_DFL);
    }
    sigaddset(&all, number);
  }
  ::pthread_sigmask(SIG_UNBLOCK, &all, nullptr);  // The parent process may have blocked them.
}

void IgnoreStraySignals() {
  for (const int number : {SIGPIPE, SIGUSR1, SIGUSR2, SIGALRM, SIGXCPU, SIGXFSZ}) {
    std::signal(number, SIG_IGN);
  }
}

}  // namespace mainstay
