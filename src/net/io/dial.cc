#include "net/io/dial.h"

#include <netdb.h>
#include <netinet/in.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <functional>
#include <memory>
#include <utility>

#include "base/common/check.h"
#include "net/io/socket_io.h"

namespace mainstay::net {
namespace {

// Returns a predicate that is true for the addresses of the same family as `model`.
auto HasFamilyOf(const SocketAddress& model) {
  return [family = model.storage.ss_family](const SocketAddress& address) {
    return address.storage.ss_family == family;
  };
}

// Lets the address families take turns, and keeps the order within each family.
void AlternateFamilies(std::vector<SocketAddress>& addresses) {
  for (auto at = addresses.begin(); at != addresses.end(); ++at) {
    const auto other = std::find_if_not(at, addresses.end(), HasFamilyOf(*at));
    if (other == addresses.end()) {
      return;
    }
    std::rotate(at + 1, other, other + 1);
  }
}

// Begins to connect the socket `fd`. Returns 0, or an errno value.
int BeginConnect(int fd, const SocketAddress& source, const SocketAddress& address) {
  if (source.length != 0) {
    // Leave the choice of a port to connect(), which can reuse it for other destinations.
    SetOption(fd, IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, 1);
    if (::bind(fd, source.get(), source.length) != 0) {
      return errno;
    }
  }
  return ::connect(fd, address.get(), address.length) == 0 || errno == EINPROGRESS ? 0 : errno;
}

}  // namespace

bool DialResult::refused() const {
  return error == ECONNREFUSED || error == ENOENT;
}

// A socket that is connecting to one address.
class Dial::Attempt : public Pollable {
 public:
  Attempt(Dial& dial, int fd, const SocketAddress& address)
      : dial_(&dial), fd_(fd), address_(address), deadline_(dial.loop_) {
    deadline_.Set(dial.timeout_, [this] { Finish(ETIMEDOUT); });
  }
  ~Attempt() override {
    if (fd_ >= 0) {
      ::close(fd_);
    }
  }

  // Takes the socket off the loop, which destroys this object at the end of its iteration.
  void Detach() {
    deadline_.Cancel();
    std::erase(dial_->attempts_, this);
    if (dial_->extra_ == this) {
      dial_->extra_ = nullptr;
    }
    std::exchange(dial_, nullptr)->loop_.Remove(this);
  }

  const SocketAddress& address() const { return address_; }
  int fd() const override { return fd_; }
  void OnReadable() override { OnWritable(); }
  void OnWritable() override {
    if (dial_ != nullptr) {
      int error = 0;
      socklen_t length = sizeof error;
      Finish(::getsockopt(fd_, SOL_SOCKET, SO_ERROR, &error, &length) == 0 ? error : errno);
    }
  }

 private:
  void Finish(int error) {
    Dial& dial = *dial_;
    Detach();
    dial.OnResult({error == 0 ? std::exchange(fd_, -1) : -1, address_, error});
  }

  Dial* dial_;
  int fd_;
  const SocketAddress address_;
  LoopTimer deadline_;
};

Dial::Dial(Loop& loop, std::vector<SocketAddress> addresses, const DialOptions& options, Done done)
    : loop_(loop),
      timeout_(options.timeout),
      redial_interval_(options.redial_interval),
      done_(std::move(done)),
      addresses_(std::move(addresses)),
      next_(loop),
      redial_(loop) {
  MS_CHECK(!addresses_.empty());
  if (const auto source = LookUpHost(options.source_ip, "0", AI_NUMERICHOST);
      source.ok() && std::ranges::any_of(addresses_, HasFamilyOf(source->front()))) {
    source_ = source->front();
    std::erase_if(addresses_, std::not_fn(HasFamilyOf(source_)));
  }
  AlternateFamilies(addresses_);
  next_.Set({}, [this] { TryNext(); });
  if (redial_interval_.count() > 0) {
    ScheduleRedial();
  }
}

int Dial::Begin(const SocketAddress& address) {
  const int fd = ::socket(address.storage.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (fd < 0) {
    return errno;
  }
  if (const int error = BeginConnect(fd, source_, address); error != 0) {
    ::close(fd);
    return error;
  }
  auto attempt = std::make_unique<Attempt>(*this, fd, address);
  attempts_.push_back(attempt.get());
  if (!loop_.Add(std::move(attempt))) {
    attempts_.pop_back();
    return ENOMEM;
  }
  return 0;
}

void Dial::ScheduleRedial() {
  redial_.Set(redial_interval_, [this] {
    ScheduleRedial();
    if (extra_ != nullptr) {
      extra_->Detach();
    }
    // If no extra attempt can start, the regular ones still bring a result.
    if (!attempts_.empty() && Begin(attempts_.front()->address()) == 0) {
      extra_ = attempts_.back();
    }
  });
}

void Dial::TryNext() {
  const SocketAddress& address = addresses_[tried_++];
  if (const int error = Begin(address); error != 0) {
    return OnResult({-1, address, error});
  }
  if (tried_ < addresses_.size()) {
    next_.Set(kNextAddressDelay, [this] { TryNext(); });
  }
}

void Dial::OnResult(const DialResult& result) {
  if (result.error != 0) {
    if (failure_.error == 0 || failure_.refused()) {
      failure_ = result;
    }
    if (tried_ < addresses_.size()) {
      return next_.Set({}, [this] { TryNext(); });
    }
    if (attempts_.size() > (extra_ != nullptr ? 1u : 0u)) {
      return;
    }
  }
  Cancel();
  std::exchange(done_, nullptr)(result.error == 0 ? result : failure_);
}

void Dial::Cancel() {
  next_.Cancel();
  redial_.Cancel();
  while (!attempts_.empty()) {
    attempts_.back()->Detach();
  }
}

}  // namespace mainstay::net
