// This header is force-included in every file that is compiled with AddressSanitizer. It turns off
// Abseil's own sanitizer support, which poisons the unused slots of hash tables and changes their
// layout. The installed Abseil library was built without that support, so mixing the two causes
// false reports on Debian 13.
#pragma once

#include "absl/base/config.h"

#undef ABSL_HAVE_ADDRESS_SANITIZER
