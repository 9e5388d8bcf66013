// log.h explains the positions in the log, and lists their invariants.
#include "raft/log.h"

#include <algorithm>
#include <utility>

#include "base/common/check.h"

namespace mainstay::raft {

Log::Log(const CoreOptions& options, InitialState* initial)
    : tail_bytes_max_(options.tail_bytes_max),
      apply_bytes_max_(options.apply_bytes_max),
      compacted_(initial->compacted),
      term_runs_(initial->term_starts.begin(), initial->term_starts.end()),
      last_(initial->compacted.index),
      // The commit index is not synced, so a crash can leave it behind the store.
      committed_(std::max(initial->hard_state.commit, initial->applied)),
      applying_(initial->applied),
      applied_(initial->applied) {
  if (!initial->entries.empty()) {
    last_ = initial->entries.front().index.Prev();
  }
  MS_CHECK_MSG(last_ >= compacted_.index, "entries reach below what is compacted");
  MS_CHECK_MSG((last_ == compacted_.index) == term_runs_.empty(), "term_starts do not fit entries");
  MS_CHECK_MSG(initial->applied >= compacted_.index, "applied below what is compacted");
  MS_CHECK_MSG(initial->applied >= last_, "entries do not reach back to applied");
  for (Entry& entry : initial->entries) {
    MS_CHECK_EQ(entry.index, last_.Next());
    Push(std::move(entry));
  }
  MS_CHECK_MSG(committed_ <= last_, "the log ends before the commit index: entries are lost");
  // Push() has counted every entry as new, but all are durable and some are committed.
  uncommitted_bytes_ = 0;
  for (Index i = committed_.Next(); i <= last_; i = i.Next()) {
    uncommitted_bytes_ += At(i).data.size();
  }
  persisted_ = in_progress_ = last_;
  unpersisted_bytes_ = 0;
  TrimTo(0, initial->unloaded_to);  // These entries may lack their data, so they must be read back.
  Trim();
  CheckInvariants();
}

std::optional<Term> Log::TermAt(Index index) const {
  if (index < compacted_.index || index > last_) {
    return std::nullopt;
  }
  // Find the last term that starts at or before `index`. `term_runs_` lists the first entry of each
  // term. Try the newest term first, because most lookups are near the end of the log.
  if (!term_runs_.empty() && term_runs_.back().index <= index) {
    return term_runs_.back().term;
  }
  const auto after = std::upper_bound(term_runs_.begin(), term_runs_.end(), index,
                                      [](Index i, const EntryId& run) { return i < run.index; });
  return after == term_runs_.begin() ? compacted_.term : std::prev(after)->term;
}

bool Log::IsUpToDate(EntryId other) const {
  const EntryId mine = last_id();
  return other.term > mine.term || (other.term == mine.term && other.index >= mine.index);
}

EntryId Log::LastNotAbove(Index index, Term term) const {
  index = std::min(index, last_);
  for (auto run = term_runs_.rbegin(); run != term_runs_.rend(); ++run) {
    if (run->index > index) {
      continue;
    }
    if (run->term <= term) {
      return {run->term, index};
    }
    index = run->index.Prev();
  }
  // Of the compacted entries, only the last has a known term. An earlier one may still match, so it
  // is returned with the term 0. No index precedes 0.
  if (index < compacted_.index) {
    return {Term(0), index};
  }
  if (compacted_.term <= term || index == Index(0)) {
    return {compacted_.term, index};
  }
  return {Term(0), index.Prev()};
}

const Entry& Log::At(Index index) const {
  MS_CHECK(index >= memory_begin() && index <= last_);
  return entries_[index - memory_begin()];
}

void Log::Push(Entry&& entry) {
  const Term before = *TermAt(last_);
  MS_CHECK_MSG(entry.term >= before, "the terms of the log entries decrease");
  last_ = last_.Next();
  // The first entry starts a run even if it has the term of the compacted entry (I4).
  if (entry.term != before || term_runs_.empty()) {
    term_runs_.push_back({entry.term, last_});
  }
  // At startup, applied entries are pushed too. Listing one would keep this member from
  // campaigning.
  if (entry.is_conf_change() && last_ > applied_) {
    conf_changes_.push_back(last_);
  }
  tail_bytes_ += entry.cost_bytes();
  uncommitted_bytes_ += entry.data.size();
  unpersisted_bytes_ += entry.data.size();
  entries_.push_back(std::move(entry));
}

void Log::Append(std::vector<Entry>&& entries) {
  for (Entry& entry : entries) {
    entry.index = last_.Next();
    Push(std::move(entry));
  }
}

bool Log::MaybeAppend(EntryId previous, std::vector<Entry>&& entries) {
  if (!Matches(previous)) {
    return false;
  }
  // Skip the entries that the log already has, and truncate only at a real conflict. A delayed or
  // duplicated message must not delete entries that this follower has already acknowledged.
  Index index = previous.index;
  size_t known = 0;
  while (known < entries.size() && Matches({entries[known].term, index.Next()})) {
    ++known;
    index = index.Next();
  }
  if (known == entries.size()) {
    return true;
  }
  if (index.Next() <= last_) {
    TruncateFrom(index.Next());
  }
  for (; known < entries.size(); ++known) {
    MS_CHECK_EQ(entries[known].index, last_.Next());
    Push(std::move(entries[known]));
  }
  return true;
}

void Log::TruncateFrom(Index index) {
  MS_CHECK_MSG(index > committed_, "a committed entry would be overwritten");
  const Index keep = index.Prev();
  while (last_ > keep) {
    tail_bytes_ -= entries_.back().cost_bytes();
    uncommitted_bytes_ -= entries_.back().data.size();
    unpersisted_bytes_ -= entries_.back().index > persisted_ ? entries_.back().data.size() : 0;
    entries_.pop_back();
    last_ = last_.Prev();
  }
  while (!term_runs_.empty() && term_runs_.back().index > keep) {
    term_runs_.pop_back();
  }
  while (!conf_changes_.empty() && conf_changes_.back() > keep) {
    conf_changes_.pop_back();
  }
  // Stop counting the deleted entries (those after `keep`) as written to the WAL or being written.
  // New entries will reuse their indexes. When an old WAL write finishes, Persisted() must not
  // mistake those new entries for durable.
  in_progress_ = std::min(in_progress_, keep);
  persisted_ = std::min(persisted_, keep);
  for (Write& write : writes_) {
    write.last = std::min(write.last, keep);
  }
}

bool Log::CommitTo(Index index) {
  if (index <= committed_) {
    return false;
  }
  MS_CHECK_MSG(index <= last_, "the commit index is beyond the end of the log: entries are lost");
  for (Index i = committed_.Next(); i <= index; i = i.Next()) {
    uncommitted_bytes_ -= At(i).data.size();
  }
  committed_ = index;
  return true;
}

void Log::Restore(const SnapshotMeta& meta) {
  MS_CHECK_GT(meta.index, committed_);
  compacted_ = meta.id();
  term_runs_.clear();
  entries_.clear();
  conf_changes_.clear();
  tail_bytes_ = 0;
  uncommitted_bytes_ = 0;
  unpersisted_bytes_ = 0;
  // The snapshot counts as persisted before it is durable. That is safe, because Core neither
  // acknowledges it nor campaigns until then. As in TruncateFrom(), an unfinished write of the old
  // log must not make new entries with the same indexes look durable.
  last_ = committed_ = applying_ = persisted_ = in_progress_ = meta.index;
  for (Write& write : writes_) {
    write.last = meta.index;
  }
  apply_batches_.clear();
  applying_bytes_ = 0;
}

std::vector<Entry> Log::BeginPersist() {
  std::vector<Entry> out;
  if (has_entries_to_persist()) {
    const auto from =
        entries_.begin() + static_cast<ptrdiff_t>(in_progress_.Next() - memory_begin());
    out.assign(from, entries_.end());
    in_progress_ = last_;
  }
  return out;
}

void Log::Persisted(uint64_t seq) {
  while (!writes_.empty() && writes_.front().seq <= seq) {
    while (persisted_ < writes_.front().last) {
      persisted_ = persisted_.Next();
      unpersisted_bytes_ -= At(persisted_).data.size();
    }
    writes_.pop_front();
  }
}

void Log::Trim() {
  // First evict the entries that were handed out to be applied. Only a lagging follower needs them.
  if (tail_bytes_ > tail_bytes_max_) {
    TrimTo(tail_bytes_max_ / 2, std::min({committed_, persisted_, applying_}));
  }
  // The entries that wait to be applied will certainly have to be read back, so they stay until
  // both limits are exceeded. Without this step, a slow store would let them use up the memory.
  if (tail_bytes_ > std::max(tail_bytes_max_, apply_bytes_max_)) {
    TrimTo(apply_bytes_max_ / 2, std::min(committed_, persisted_));
  }
}

void Log::TrimTo(size_t bytes, Index evictable_up_to) {
  while (tail_bytes_ > bytes && !entries_.empty() && memory_begin() <= evictable_up_to) {
    tail_bytes_ -= entries_.front().cost_bytes();
    entries_.pop_front();
  }
}

Index Log::ApplyLimit() const {
  return std::min(committed_, persisted_);
}

Index Log::ApplicableTo() const {
  return applying_.Next() < memory_begin() ? applying_ : std::max(applying_, ApplyLimit());
}

size_t Log::budget_left() const {
  return applying_bytes_ >= apply_bytes_max_ ? 0 : apply_bytes_max_ - applying_bytes_;
}

void Log::RecordApplying(Index last, size_t bytes) {
  applying_ = last;
  applying_bytes_ += bytes;
  apply_batches_.push_back({last, bytes});
}

std::vector<Entry> Log::BeginApply() {
  std::vector<Entry> out;
  const Index limit = ApplicableTo();
  const size_t budget = budget_left();
  size_t bytes = 0;
  // The last entry may exceed the budget, or an entry above the limit could never be applied.
  for (Index i = applying_.Next(); i <= limit && bytes < budget; i = i.Next()) {
    out.push_back(At(i));
    bytes += out.back().cost_bytes();
  }
  if (!out.empty()) {
    RecordApplying(out.back().index, bytes);
  }
  // Evict old entries from memory only after `out` is filled. An earlier Trim() could evict the
  // entries to apply, which would then have to be read back from the WAL.
  Trim();
  return out;
}

std::optional<LogRequest> Log::NeededForApply(MemberId self) const {
  // Delay the WAL read if it would be tiny. The entries being applied may total at most
  // `apply_bytes_max_` bytes, so a read can fetch only the remainder, budget_left(). While entries
  // are being applied, wait until that remainder is at least a quarter of the limit. That is a
  // round choice between many small reads and a store that runs out of work.
  const bool worth_it = apply_batches_.empty() || budget_left() >= apply_bytes_max_ / 4;
  const bool next_is_evicted = applying_.Next() < memory_begin();
  const bool may_apply_more = applying_ < ApplyLimit() && budget_left() > 0;
  if (!next_is_evicted || !may_apply_more || !worth_it) {
    return std::nullopt;
  }
  return LogRequest{.reader = self,
                    .first = applying_.Next(),
                    .end = std::min(memory_begin(), ApplyLimit().Next()),
                    .bytes_max = budget_left()};
}

void Log::BeginApplyLoaded(const std::vector<Entry>& entries) {
  size_t bytes = 0;
  Index last = applying_;
  for (const Entry& entry : entries) {
    MS_CHECK_EQ(entry.index, last.Next());
    MS_CHECK(entry.index <= ApplyLimit() && Matches(entry.id()));
    bytes += entry.cost_bytes();
    last = entry.index;
  }
  RecordApplying(last, bytes);
}

void Log::AppliedTo(Index index) {
  if (index <= applied_) {
    return;
  }
  MS_CHECK_LE(index, applying_);
  applied_ = index;
  while (!apply_batches_.empty() && apply_batches_.front().last <= index) {
    applying_bytes_ -= apply_batches_.front().bytes;
    apply_batches_.pop_front();
  }
  while (!conf_changes_.empty() && conf_changes_.front() <= index) {
    conf_changes_.pop_front();
  }
}

void Log::SkipTo(Index index) {
  MS_CHECK_LE(index, committed_);
  // The skipped entries use no memory, so they take nothing from the budget.
  if (index > applying_) {
    RecordApplying(index, 0);
  }
}

std::vector<Entry> Log::Read(Index from, size_t bytes_max) const {
  MS_CHECK(from >= memory_begin() && from <= last_);
  std::vector<Entry> out;
  size_t bytes = 0;
  for (auto at = entries_.begin() + static_cast<ptrdiff_t>(from - memory_begin());
       at != entries_.end(); ++at) {
    bytes += at->data.size();
    // An entry above the limit is returned alone, or it could never be replicated.
    if (!out.empty() && bytes > bytes_max) {
      break;
    }
    out.push_back(*at);
  }
  return out;
}

void Log::Compact(Index index) {
  if (index <= compacted_.index) {
    return;
  }
  MS_CHECK_LE(index, applied_);
  compacted_ = {*TermAt(index), index};
  while (!entries_.empty() && memory_begin() <= index) {
    tail_bytes_ -= entries_.front().cost_bytes();
    entries_.pop_front();
  }
  // Update `term_runs_`, which lists the first entry of each term. Remove each term whose entries
  // are all compacted. A partly compacted term now starts at index + 1.
  while (!term_runs_.empty() && term_runs_.front().index <= index) {
    const bool continues_run = last_ > index && *TermAt(index.Next()) == term_runs_.front().term;
    if (continues_run && (term_runs_.size() == 1 || term_runs_[1].index > index)) {
      term_runs_.front().index = index.Next();
      break;
    }
    term_runs_.pop_front();
  }
}

void Log::CheckInvariants() const {
  MS_CHECK_LE(applied_, applying_);
  MS_CHECK_LE(compacted_.index, applying_);
  MS_CHECK_LE(applying_, committed_);
  MS_CHECK_LE(committed_, last_);
  MS_CHECK_LE(persisted_, in_progress_);
  MS_CHECK_LE(in_progress_, last_);
  MS_CHECK_LE(compacted_.index, persisted_);
  MS_CHECK_LE(memory_begin(), std::min(committed_, persisted_).Next());
  MS_CHECK((last_ == compacted_.index) == term_runs_.empty());
  EntryId before = compacted_;
  for (const EntryId& run : term_runs_) {
    const bool first = &run == &term_runs_.front();
    MS_CHECK(first ? run.index == compacted_.index.Next() && run.term >= compacted_.term
                   : run.index > before.index && run.term > before.term);
    before = run;
  }
  MS_CHECK(before.index <= last_);
  MS_CHECK(writes_.empty() || writes_.back().last <= in_progress_);
}

}  // namespace mainstay::raft
