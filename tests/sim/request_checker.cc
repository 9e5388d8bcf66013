#include "tests/sim/request_checker.h"

#include "fmt/format.h"

#include "base/common/crc32c.h"
#include "member/request/entry_codec.h"
#include "member/request/request_kinds.h"

namespace mainstay::sim {

RequestChecker::Key RequestChecker::OnSubmitted(MemberId member,
                                                WallTime now,
                                                std::string_view request) {
  const Key key{member.value(), now.count(), Crc32c(request)};
  ++counts_[key].submitted;
  return key;
}

void RequestChecker::OnRefused(const Key& key) {
  Counts& counts = counts_.at(key);
  ++counts.refused;
  CheckRefusals(counts);
}

void RequestChecker::OnSent(const raft::Message& message) {
  if (message.type != raft::MessageType::kApp) {
    return;
  }
  Term previous = message.log_term;
  for (const raft::Entry& entry : message.entries) {
    if (entry.index > checked_) {
      sent_.try_emplace({entry.index, entry.term},
                        Sent{previous, entry.is_conf_change() ? Buffer() : entry.data});
    }
    previous = entry.term;
  }
}

void RequestChecker::OnApplied(raft::EntryId last) {
  if (last.index <= checked_) {
    return;
  }
  // By Raft's Log Matching property, an entry determines all entries before it.
  for (auto at = sent_.find({last.index, last.term}); at != sent_.end();
       at = sent_.find({at->first.first.Prev(), at->second.previous_term})) {
    CheckEntry(at->first.first, at->second.request);
  }
  checked_ = last.index;
  sent_.erase(sent_.begin(), sent_.lower_bound({checked_.Next(), Term(0)}));
}

void RequestChecker::CheckEntry(Index index, const Buffer& request) {
  member::DecodedEntry entry;
  if (!member::DecodeEntry(request.view(), &entry)) {
    return;
  }
  const Key key{entry.header.proposer, entry.header.wall_time_ns, Crc32c(entry.request)};
  if (const auto [other, is_new] = applied_.try_emplace({entry.header.id, key}, index); !is_new) {
    world_.Violation(fmt::format("a {} request was applied twice: at indexes {} and {}",
                                 member::RequestTypeName(entry.kind), other->second.value(),
                                 index.value()));
  } else if (const auto found = counts_.find(key); found != counts_.end()) {
    ++found->second.applied;
    found->second.applied_at = index;
    CheckRefusals(found->second);
  }
}

void RequestChecker::CheckRefusals(const Counts& counts) {
  if (counts.refused > 0 && counts.applied + counts.refused > counts.submitted) {
    world_.Violation(
        fmt::format("a request was refused, but applied at index {}", counts.applied_at.value()));
  }
}

}  // namespace mainstay::sim
