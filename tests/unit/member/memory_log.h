// An in-memory WAL for tests. It distinguishes written data from synced data, so it can simulate a
// crash.
#pragma once

#include <cerrno>
#include <optional>
#include <span>
#include <vector>

#include "member/datadir/durable_log.h"

namespace mainstay::member {

// The simulated disk of an in-memory WAL. `written` holds all data, and `synced` holds the data as
// of the last sync. A crash resets `written` to `synced`.
struct LogDisk {
  struct Content {
    std::optional<LogIdentity> identity;
    raft::HardState state;
    raft::EntryId compacted;
    std::vector<raft::Entry> entries;
    std::vector<raft::SnapshotMeta> snapshot_records;
  };
  Content written;
  Content synced;
  int syncs = 0;
  bool fail_sync = false;
  void Crash() { written = synced; }
};

// A DurableLog that keeps its data in a LogDisk, which must outlive it.
class MemoryLog : public DurableLog {
 public:
  explicit MemoryLog(LogDisk& disk) : disk_(disk) {}
  Status Append(std::span<const raft::Entry> entries,
                const std::optional<raft::HardState>& state) override {
    auto& log = disk_.written;
    for (const raft::Entry& entry : entries) {
      while (!log.entries.empty() && log.entries.back().index >= entry.index) {
        log.entries.pop_back();
      }
      log.entries.push_back(entry);
    }
    if (state) {
      log.state = *state;
    }
    return absl::OkStatus();
  }
  Status Write() override { return absl::OkStatus(); }
  Status Sync() override {
    if (disk_.fail_sync) {
      return ErrnoStatus("sync /data/wal/0.wal", EIO);
    }
    ++disk_.syncs;
    disk_.synced = disk_.written;
    return absl::OkStatus();
  }
  Status MarkSnapshot(const raft::SnapshotMeta& meta) override {
    disk_.written.snapshot_records.push_back(meta);
    return absl::OkStatus();
  }
  Status Restart(const raft::SnapshotMeta& meta, const raft::HardState& state) override {
    disk_.written.entries.clear();
    disk_.written.compacted = meta.id();
    disk_.written.state = {state.term, state.vote, meta.index};
    disk_.written.snapshot_records = {meta};
    return Sync();
  }
  Status Release(Index index) override {
    auto& log = disk_.written;
    while (!log.entries.empty() && log.entries.front().index < index) {
      log.compacted = log.entries.front().id();
      log.entries.erase(log.entries.begin());
    }
    return absl::OkStatus();
  }
  StatusOr<std::vector<raft::Entry>> Read(Index from, Index to, size_t bytes_max) const override {
    std::vector<raft::Entry> out;
    size_t bytes = 0;
    for (const raft::Entry& entry : disk_.synced.entries) {
      if (entry.index >= from && entry.index < to && (out.empty() || bytes < bytes_max)) {
        bytes += entry.data.size();
        out.push_back(entry);
      }
    }
    return out;
  }
  Status Close() override { return Sync(); }

 private:
  LogDisk& disk_;
};

}  // namespace mainstay::member
