// Counts memory and work through the hooks of AddressSanitizer and SanitizerCoverage. The code under test
// needs no counters of its own, and a busy machine gives the same results.
#pragma once

#include <cstddef>
#include <cstdint>

namespace mainstay::fuzzing {

// Starts counting. Call it once, before any other thread starts.
void StartMeter();
// Returns the calling thread's work since the last call. One unit is a comparison of integers in Mainstay's
// own code, as in each turn of a loop. An allocation counts a few units, and more if it is large.
int64_t TakeWork();
// Records that a call has paid for `bytes` more. That does not excuse what it has allocated before.
void NotePayment(size_t bytes);
// Returns the most by which the process's heap has outgrown the payments since the last call, in bytes.
int64_t TakePeakGrowth();

}  // namespace mainstay::fuzzing
