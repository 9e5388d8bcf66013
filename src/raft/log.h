// raft::Log is the Raft log as raft::Core sees it. It keeps the most recent entries in memory,
// while older entries are only in the WAL. It knows the term of every entry that is not compacted.
// It tracks the following positions ("the driver" is the code that calls Core):
//
//   compacted     The last entry that was discarded.
//   committed     The last entry that is known to be committed.
//   applying      The last entry that was handed to the driver to be applied.
//   applied       The last entry that the store has applied.
//   in_progress   The last entry that was handed to the driver to be written to the WAL.
//   persisted     The last entry that is durable in this member's WAL.
//
// Invariants  I1 compacted <= applying <= committed <= last, and applied <= applying. While the
//                store is installing a received snapshot, compacted is ahead of applied.
//             I2 compacted <= persisted <= in_progress <= last.
//             I3 All entries after min(committed, persisted) are in memory. An entry that is not
//                durable cannot be read back, and one that is not committed may be replaced.
//             I4 The term runs (ranges of entries with the same term) ascend in term and index, and
//                cover (compacted, last].
// Threads     Log is not thread-safe. Only the Core that owns it uses it.
// Errors      An attempt to overwrite a committed entry aborts the process, because it means that
//             some member has violated the protocol.
// Limits      Entries are evicted from memory above CoreOptions::tail_bytes_max. Entries that wait
//             to be applied are evicted only above apply_bytes_max. Entries that are not yet
//             committed and durable are never evicted.
// Sources     Raft paper 5.3 and 5.4. Raft thesis 10.2.1.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <vector>

#include "raft/output.h"
#include "raft/types.h"

namespace mainstay::raft {

class Log {
 public:
  // Builds the log from the recovered state. Moves the entries out of `*initial`.
  Log(const CoreOptions& options, InitialState* initial);

  EntryId compacted() const { return compacted_; }
  Index first_index() const { return compacted_.index.Next(); }
  Index last_index() const { return last_; }
  EntryId last_id() const { return {*TermAt(last_), last_}; }
  Index committed() const { return committed_; }
  Index applying() const { return applying_; }
  Index applied() const { return applied_; }
  Index persisted() const { return persisted_; }
  // Returns the index of the first entry in memory, or last_index() + 1 if there is none.
  Index memory_begin() const { return last_.Next() - entries_.size(); }
  // Returns the total size of the entries in memory.
  size_t tail_bytes() const { return tail_bytes_; }
  // Returns the payload size of the entries after the commit index.
  size_t uncommitted_bytes() const { return uncommitted_bytes_; }
  // Returns the payload size of the entries that are not yet durable on this member.
  size_t unpersisted_bytes() const { return unpersisted_bytes_; }

  // Returns the term of the entry at `index`, or nullopt if `index` is below compacted().index or
  // above last_index().
  std::optional<Term> TermAt(Index index) const;
  bool Matches(EntryId id) const { return TermAt(id.index) == id.term; }
  // Returns true if a log whose last entry is `other` is at least as up to date as this log (Raft
  // paper 5.4.1).
  bool IsUpToDate(EntryId other) const;
  // Returns the ID of the last entry with an index <= `index` and a term <= `term`. If the search
  // reaches the compacted part of the log, the result may have the term 0, meaning unknown. Used
  // after a rejected append, to find where the leader's and the follower's logs may still match.
  EntryId LastNotAbove(Index index, Term term) const;

  // Appends a leader's new entries and assigns their indexes. REQUIRES: terms do not decrease.
  void Append(std::vector<Entry>&& entries);
  // Handles AppendEntries on a follower (Raft paper 5.3). Returns false if the log does not contain
  // `previous`. Otherwise deletes any conflicting entries, appends the new ones, and returns true.
  bool MaybeAppend(EntryId previous, std::vector<Entry>&& entries);
  // Advances the commit index to `index`. Returns false if it was already at least that high.
  // REQUIRES: index <= last_index().
  bool CommitTo(Index index);
  // Discards all entries and restarts the log after a snapshot. REQUIRES: meta.index > committed().
  void Restore(const SnapshotMeta& meta);

  // Returns the entries that have not been passed to the WAL yet. The caller must write them,
  // because later calls do not return them again.
  std::vector<Entry> BeginPersist();
  bool has_entries_to_persist() const { return in_progress_ < last_; }
  // Records that the WAL write with sequence number `seq` contains the entries that BeginPersist()
  // has just returned. Call it once for each write, in order.
  void RecordWrite(uint64_t seq) { writes_.push_back({seq, in_progress_}); }
  // Records that all WAL writes up to sequence number `seq` are durable, and advances persisted().
  void Persisted(uint64_t seq);

  // Returns the next committed entries to apply, and advances applying() past them.
  // CoreOptions::apply_bytes_max limits their size. May also evict old entries from memory.
  std::vector<Entry> BeginApply();
  // Returns true if BeginApply() would return any entries.
  bool has_committed() const { return ApplicableTo() > applying_ && budget_left() > 0; }
  // If the next entries to apply are no longer in memory, returns a request to read them from the
  // WAL. Returns nullopt if no read is needed now.
  std::optional<LogRequest> NeededForApply(MemberId self) const;
  // Records that `entries`, which the caller has read back from the WAL, are being applied.
  // Advances applying() past them, as BeginApply() does for entries in memory.
  // REQUIRES: the first entry has the index applying() + 1.
  void BeginApplyLoaded(const std::vector<Entry>& entries);
  // Records that the store has applied all entries up to `index`.
  void AppliedTo(Index index);
  // Makes BeginApply() skip the entries up to `index`. Used when the key-value store was replaced
  // with a snapshot that already includes those entries. REQUIRES: index <= committed().
  void SkipTo(Index index);
  // Returns the indexes of the unapplied configuration changes, committed or not.
  const std::deque<Index>& conf_changes() const { return conf_changes_; }
  // Returns true if a configuration change is committed but not yet applied.
  bool HasUnappliedConfChange() const {
    return !conf_changes_.empty() && conf_changes_.front() <= committed_;
  }

  // Returns the entry at `index`. REQUIRES: memory_begin() <= index <= last_index().
  const Entry& At(Index index) const;
  // Returns entries starting at `from`, with at most `bytes_max` of payload, but at least one
  // entry.
  // REQUIRES: memory_begin() <= from <= last_index().
  std::vector<Entry> Read(Index from, size_t bytes_max) const;
  // Discards the entries up to and including `index`. REQUIRES: index <= applied().
  void Compact(Index index);

  // Aborts the process if an invariant listed at the top of this file does not hold.
  void CheckInvariants() const;

 private:
  struct Write {
    uint64_t seq;
    Index last;
  };
  struct ApplyBatch {
    Index last;
    size_t bytes;
  };
  void Push(Entry&& entry);
  void TruncateFrom(Index index);
  // Evicts old durable entries from memory once the entries in memory exceed `tail_bytes_max_`.
  // Entries that wait to be applied are evicted only above `apply_bytes_max_`.
  //
  // Trim() evicts down to half of the limit, so that evictions are rare. A lagging follower must be
  // sent entries that are read back from the WAL. Rare evictions give that follower time to catch
  // up to the entries in memory, which ends those reads.
  void Trim();
  void TrimTo(size_t bytes, Index evictable_up_to);
  // Returns the highest index that may be applied now. This is the commit index, capped at the last
  // durable entry.
  Index ApplyLimit() const;
  // Returns the highest index up to which entries can be applied now without reading the WAL. If
  // the next entry to apply has been evicted from memory, returns `applying_`, the last index that
  // was already handed out to be applied.
  Index ApplicableTo() const;
  size_t budget_left() const;
  void RecordApplying(Index last, size_t bytes);

  const size_t tail_bytes_max_;
  const size_t apply_bytes_max_;

  EntryId compacted_;
  // The ID of the first uncompacted entry of each term. TermAt() uses this list to find the term of
  // any entry, even an entry that is no longer in memory.
  std::deque<EntryId> term_runs_;
  std::deque<Entry> entries_;  // The entries in memory. The last one has the index last_.
  // Indexes of the configuration changes that are not applied yet.
  std::deque<Index> conf_changes_;
  Index last_;
  Index committed_;
  Index applying_;
  Index applied_;
  Index persisted_;
  Index in_progress_;
  std::deque<Write> writes_;  // WAL writes that are not durable yet.
  // The batches of entries that the store is applying. BeginApply() adds a batch, and AppliedTo()
  // removes it.
  std::deque<ApplyBatch> apply_batches_;
  size_t applying_bytes_ = 0;
  size_t tail_bytes_ = 0;
  size_t uncommitted_bytes_ = 0;
  size_t unpersisted_bytes_ = 0;
};

}  // namespace mainstay::raft
