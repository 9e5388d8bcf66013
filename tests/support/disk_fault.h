// ForEachDiskFault() makes each disk operation of a procedure fail in turn, on a simulated disk.
#pragma once

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cerrno>
#include <functional>
#include <map>
#include <string>

#include "tests/sim/disk.h"

namespace mainstay::testing {

// Makes one read or one write fail with EIO. A write is any operation that modifies or syncs a file
// or a directory.
class DiskFault {
 public:
  // `number` counts the reads or the writes of the procedure, from 1.
  DiskFault(bool is_read, uint64_t number) : is_read_(is_read), number_(number) {}

  // Runs `procedure` with the fault and returns its result. Fails the test if the procedure fails
  // without the fault, or if its error does not name a failed write. A failed read is not always
  // named, because FileSystem::Exists() cannot report it.
  Status During(sim::Disk& disk, const std::function<Status()>& procedure) {
    const uint64_t refusals = disk.refusals(), step = disk.steps() + number_;
    const Status write_error = ErrnoStatus("injected write", EIO);
    uint64_t reads = 0;
    if (is_read_) {
      disk.FailReadsWhile([&](const std::string&) { return ++reads == number_; });
    } else {
      disk.FailAt(step, write_error);
    }
    Status status = procedure();
    disk.FailReadsWhile(nullptr);
    disk.FailAt(step, Status());
    happened_ = disk.refusals() > refusals;
    if (!happened_) {
      EXPECT_EQ(status, Status());
    } else if (!is_read_ && !status.ok()) {
      EXPECT_THAT(status.ToString(), ::testing::HasSubstr(std::string(Message(write_error))));
    }
    if (Message(status).find(Message(ErrnoStatus("", EIO))) != std::string_view::npos) {
      EXPECT_EQ(CauseOf(status), Cause::kDevice) << "the error has lost its cause: " << status;
    }
    return status;
  }

  bool is_read() const { return is_read_; }
  // Returns false if the procedure ended before it reached the failing operation.
  bool happened() const { return happened_; }

 private:
  const bool is_read_;
  const uint64_t number_;
  bool happened_ = false;
};

// Calls `attempt` once for each write and each read of a procedure. `attempt` must prepare a disk,
// run the procedure through DiskFault::During(), and check the outcome. Stops at the first failure.
inline void ForEachDiskFault(const std::function<void(DiskFault&)>& attempt) {
  for (const bool is_read : {false, true}) {
    for (uint64_t number = 1; !::testing::Test::HasFailure(); ++number) {
      SCOPED_TRACE((is_read ? "failing read " : "failing write ") + std::to_string(number));
      DiskFault fault(is_read, number);
      attempt(fault);
      if (!fault.happened()) {
        EXPECT_GT(number, 1u) << "the procedure does not use the disk";
        break;
      }
    }
  }
}

// Returns the content of each file under `dir`. The keys are the paths without the prefix `dir`.
inline std::map<std::string, std::string> ContentsBelow(const sim::Disk& disk,
                                                        const std::string& dir) {
  std::map<std::string, std::string> out;
  for (const std::string& path : disk.FilesBelow(dir)) {
    out[path.substr(dir.size())] = disk.Content(path);
  }
  return out;
}

// Cuts the power and restores it, which discards all data that has not been synced.
inline void LoseUnsyncedData(sim::Disk& disk) {
  SeededRandom unused(1);
  disk.PowerOff();
  disk.PowerOn(sim::Survival::kNothing, unused);
}

}  // namespace mainstay::testing
