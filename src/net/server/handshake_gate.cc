#include "net/server/handshake_gate.h"

#include <algorithm>

#include "base/common/log.h"

namespace mainstay::net {
namespace {

// What OpenSSL holds for an ordinary handshake while it waits for the client, rounded up.
constexpr size_t kUsualHandshakeBytes = 64 << 10;
// How many unfinished handshakes an address can have before further ones count as crowded.
constexpr size_t kHandshakesPerSource = 8;
constexpr std::chrono::nanoseconds kPatienceMin = std::chrono::milliseconds(100);
constexpr std::chrono::nanoseconds kPatienceStep = std::chrono::milliseconds(25);
constexpr std::chrono::nanoseconds kAdmissionPeriod = std::chrono::milliseconds(5);
constexpr int kSlotsFreedAtOnce = 16;
constexpr int kPausePerFailedCost = 10;

}  // namespace

HandshakeGate::Ticket HandshakeGate::Enter(Entrant& entrant, std::string source) {
  const Ticket ticket{++count_by_source_[source] <= kHandshakesPerSource, ++entered_};
  entries_.emplace(ticket, Entry{&entrant, std::move(source), loop_.now()});
  size_.store(entries_.size(), std::memory_order_relaxed);
  return ticket;
}

// A quarter of the memory stays free for the admitted handshakes to grow into.
bool HandshakeGate::HasRoom() const {
  return admitted_.empty() || bytes_ + kUsualHandshakeBytes <= bytes_max_ / 4 * 3;
}

void HandshakeGate::Reserve(Ticket ticket, Entry& entry) {
  admitted_.emplace(ticket, &entry);
  entry.bytes = kUsualHandshakeBytes;
  bytes_ += entry.bytes;
}

bool HandshakeGate::Admit(Ticket ticket) {
  if (admitted_.contains(ticket)) {
    return true;
  }
  Entry& entry = entries_.at(ticket);
  if (waiting_.empty() && HasRoom()) {
    Reserve(ticket, entry);
    return true;
  }
  waiting_.emplace(ticket, &entry);
  AdmitWaitingSoon();
  return false;
}

void HandshakeGate::AdmitWaitingSoon() {
  if (!std::exchange(timer_set_, true)) {
    loop_.After(kAdmissionPeriod, [this] {
      timer_set_ = false;
      AdmitWaiting();
    });
  }
}

void HandshakeGate::AdmitWaiting() {
  while (!waiting_.empty()) {
    if (HasRoom()) {
      const auto first_alone = waiting_.lower_bound({.alone = true});
      const auto next = first_alone != waiting_.end() ? first_alone : waiting_.begin();
      Entry& entry = *next->second;
      Reserve(next->first, entry);
      waiting_.erase(next);
      entry.entrant->OnAdmitted();
    } else if (Entry* const overdue = FindOverdue()) {
      Evict(*overdue);
    } else {
      return AdmitWaitingSoon();
    }
  }
}

// Returns an admitted handshake that has used up the patience, or null. A handshake of twice the
// usual size gets half the time. While crowded handshakes hold memory, only they are considered.
HandshakeGate::Entry* HandshakeGate::FindOverdue() {
  const bool only_crowded = !admitted_.begin()->first.alone;
  for (const auto& [ticket, entry] : admitted_) {
    if (only_crowded && ticket.alone) {
      break;
    }
    const std::chrono::nanoseconds allowed =
        patience_ * int64_t{kUsualHandshakeBytes} / static_cast<int64_t>(entry->bytes);
    if (entry->began < loop_.now() - allowed && !entry->entrant->AwaitsTurn()) {
      return entry;
    }
  }
  return nullptr;
}

void HandshakeGate::Charge(Ticket ticket, size_t bytes) {
  Entry& entry = *admitted_.at(ticket);
  entry.began = std::min(entry.began, loop_.now());
  bytes_ -= entry.bytes;
  entry.bytes = std::max(bytes, kUsualHandshakeBytes);
  bytes_ += entry.bytes;
  while (bytes_ > bytes_max_ && admitted_.size() > 1) {
    const auto size_of = [](const Index::value_type& item) { return item.second->bytes; };
    Evict(*std::ranges::max_element(admitted_, {}, size_of)->second);
  }
}

bool HandshakeGate::AdmitLargeMessage(Ticket ticket, std::chrono::nanoseconds cost) {
  if (loop_.now() < large_messages_resume_) {
    return false;
  }
  entries_.at(ticket).large_message_cost += cost;
  return true;
}

void HandshakeGate::FreeSlots() {
  for (int i = 0; i < kSlotsFreedAtOnce && !entries_.empty(); ++i) {
    Entry& oldest = entries_.begin()->second;
    if (loop_.now() - oldest.entered < patience_) {
      return;
    }
    Evict(oldest);
  }
}

void HandshakeGate::Evict(Entry& entry) {
  ++evicted_;
  if (warnings_.Allow(loop_.now())) {
    MS_LOG(kWarn, "closed an unfinished TLS handshake to make room for others")
        .Str("endpoint", port_)
        .Str("remote-host", entry.source)
        .Unsigned("unfinished", entries_.size())
        .Unsigned("closed-total", evicted_)
        .Str("advice", "block the host if it is not yours, or give the member more memory");
  }
  patience_ = std::max(patience_ - kPatienceStep, kPatienceMin);
  entry.entrant->Close();
}

void HandshakeGate::Leave(Ticket ticket, bool succeeded) {
  const Entry& entry = entries_.at(ticket);
  if (succeeded) {
    patience_ = std::min(patience_ + kPatienceStep, kPatienceMax);
  } else {
    large_messages_resume_ = std::max(large_messages_resume_,
                                      loop_.now() + kPausePerFailedCost * entry.large_message_cost);
  }
  bytes_ -= entry.bytes;
  if (--count_by_source_[entry.source] == 0) {
    count_by_source_.erase(entry.source);
  }
  waiting_.erase(ticket);
  admitted_.erase(ticket);
  entries_.erase(ticket);
  size_.store(entries_.size(), std::memory_order_relaxed);
  if (entries_.empty()) {
    patience_ = kPatienceMax;
  }
}

}  // namespace mainstay::net
