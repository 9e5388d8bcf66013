#include "cmd/pod/child_process.h"

#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>

namespace mainstay::cmd {

Status ChildProcess::Start(std::vector<std::string> command, std::string_view hidden_prefix) {
  std::vector<char*> arguments, variables;
  arguments.reserve(command.size() + 1);
  for (std::string& word : command) {
    arguments.push_back(word.data());
  }
  for (char** entry = environ; *entry != nullptr; ++entry) {
    if (hidden_prefix.empty() || !std::string_view(*entry).starts_with(hidden_prefix)) {
      variables.push_back(*entry);
    }
  }
  arguments.push_back(nullptr);
  variables.push_back(nullptr);
  const pid_t parent = ::getpid();
  // Until it has reset the parent's handler, the child must not receive the signal of Stop().
  sigset_t blocked, before;
  ::sigfillset(&blocked);
  ::pthread_sigmask(SIG_BLOCK, &blocked, &before);
  const pid_t pid = ::fork();
  const int error = errno;
  if (pid == 0) {
    std::signal(SIGTERM, SIG_DFL);
  }
  ::pthread_sigmask(SIG_SETMASK, &before, nullptr);
  if (pid < 0) {
    return ErrnoStatus("start " + command.front(), error);
  }
  if (pid == 0) {
    if (::prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && ::getppid() == parent) {
      ::execvpe(arguments.front(), arguments.data(), variables.data());
    }
    ::_exit(127);
  }
  pid_ = pid;
  return absl::OkStatus();
}

bool ChildProcess::IsRunning() {
  Reap(WNOHANG);
  return pid_.has_value();
}

int ChildProcess::Wait() {
  while (pid_) {
    Reap(0);
  }
  return exit_code_;
}

int ChildProcess::Stop() {
  if (pid_) {
    ::kill(*pid_, SIGTERM);
  }
  return Wait();
}

void ChildProcess::Reap(int options) {
  int status = 0;
  const pid_t ended = pid_ ? ::waitpid(*pid_, &status, options) : 0;
  if (ended > 0 || (ended < 0 && errno != EINTR)) {
    exit_code_ = ended < 0 ? 1 : WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
    pid_.reset();
  }
}

}  // namespace mainstay::cmd
