#include "net/io/resolver.h"

#include <netdb.h>

#include "fmt/format.h"

#include "net/io/detached_thread.h"

namespace mainstay::net {

Resolver::Resolver(Loop& loop) : loop_(loop), gate_(LoopGate::Open(loop)) {}

Resolver::~Resolver() {
  gate_->Close();
}

uint64_t Resolver::Resolve(const std::string& host, Done done) {
  const uint64_t ticket = ++last_ticket_;
  waiters_.emplace(ticket, Waiter{host, std::move(done)});
  if (StatusOr<Addresses> numeric = LookUpHost(host, "0", AI_NUMERICHOST); numeric.ok()) {
    gate_->Post([this, ticket, result = std::move(numeric)]() mutable {
      Complete(ticket, std::move(result));
    });
    return ticket;
  }
  const auto known = names_.find(host);
  if (known != names_.end() && !known->second.addresses.empty()) {
    waiters_.at(ticket).fallback = std::make_unique<LoopTimer>(loop_);
    waiters_.at(ticket).fallback->Set(
        kFallbackDelay, [this, ticket, old = known->second.addresses] { Complete(ticket, old); });
  }
  StartLookup(host);
  return ticket;
}

void Resolver::Cancel(uint64_t ticket) {
  waiters_.erase(ticket);
}

void Resolver::StartLookup(const std::string& host) {
  if (names_.size() >= kNamesMax && !names_.contains(host)) {
    std::erase_if(names_, [](const auto& entry) { return !entry.second.lookup_running; });
  }
  Name& name = names_[host];
  if (name.lookup_running) {
    return;
  }
  name.lookup_running = true;
  if (++running_lookups_ > kLookupsMax) {
    return gate_->Post([this, host] {
      OnLookupDone(host,
                   Unavailable(fmt::format("lookup {}: too many lookups are in progress", host)));
    });
  }
  const Status started = RunDetached("lookup", [this, gate = gate_, host] {
    gate->Post([this, host, result = LookUpHost(host, "0")]() mutable {
      OnLookupDone(host, std::move(result));
    });
  });
  if (!started.ok()) {
    gate_->Post([this, host, started] { OnLookupDone(host, started); });
  }
}

void Resolver::OnLookupDone(const std::string& host, StatusOr<Addresses> result) {
  --running_lookups_;
  Name& name = names_[host];
  name.lookup_running = false;
  if (result.ok()) {
    name.addresses = *result;
  } else if (!name.addresses.empty()) {
    result = name.addresses;
  } else {
    names_.erase(host);
  }
  std::vector<uint64_t> tickets;
  for (const auto& [ticket, waiter] : waiters_) {
    if (waiter.host == host) {
      tickets.push_back(ticket);
    }
  }
  for (const uint64_t ticket : tickets) {
    Complete(ticket, result);
  }
}

void Resolver::Complete(uint64_t ticket, StatusOr<Addresses> result) {
  const auto found = waiters_.find(ticket);
  if (found == waiters_.end()) {
    return;
  }
  Done done = std::move(found->second.done);
  waiters_.erase(found);
  done(std::move(result));
}

}  // namespace mainstay::net
