// Comes first in every file that is compiled with AddressSanitizer. Abseil's headers would poison
// the free slots of hash tables and change their layout, which its installed library knows nothing
// of: in Debian 13 that library moves the slots, and correct code is reported.
#pragma once

#include "absl/base/config.h"

#undef ABSL_HAVE_ADDRESS_SANITIZER
