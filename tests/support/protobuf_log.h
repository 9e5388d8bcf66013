// Helps tests that give protobuf malformed input, for which it would log an error each time.
#pragma once

#include "google/protobuf/stubs/common.h"

#if GOOGLE_PROTOBUF_VERSION >= 4022000
#include "absl/log/globals.h"
#else
#include "google/protobuf/stubs/logging.h"
#endif

namespace mainstay {

// Turns off protobuf's error log for the rest of the process.
inline void SilenceProtobufLog() {
#if GOOGLE_PROTOBUF_VERSION >= 4022000
  absl::SetMinLogLevel(absl::LogSeverityAtLeast::kFatal);
#else
  google::protobuf::SetLogHandler(nullptr);
#endif
}

}  // namespace mainstay
