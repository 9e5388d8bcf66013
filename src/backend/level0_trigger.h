// Level0Trigger: the number of level-0 files that starts a compaction. Each such compaction
// rewrites the overlapping files, so many files at a time are cheap for writes; a list that is read
// from the engine has to look into each of them. The current workload decides.
//
// Threads     The caller's.
#pragma once

#include <cstdint>

namespace mainstay::backend {

class Level0Trigger {
 public:
  static constexpr int kUsual = 16;
  static constexpr int kForWrites = 32;
  // Written in about a second, this is much: a memtable and more.
  static constexpr uint64_t kMuchWritten = 8 << 20;
  // So many seconds must be other than the one before them to count as more than a pause.
  static constexpr int kPatience = 3;

  // About once a second, with what happened since the last call; returns the trigger from now on.
  int Next(uint64_t written_bytes, uint64_t lists) {
    const bool only_writes = written_bytes >= kMuchWritten && lists == 0;
    others_ = only_writes ? 0 : others_ + 1;
    if (only_writes) {
      trigger_ = kForWrites;
    } else if (others_ >= kPatience) {
      trigger_ = kUsual;
    }
    return trigger_;
  }

 private:
  int trigger_ = kUsual;
  int others_ = 0;
};

}  // namespace mainstay::backend
