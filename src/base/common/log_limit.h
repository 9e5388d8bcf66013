// Limits how often the server log repeats a message, so that nobody can fill the log by provoking
// the same failure again and again. log.cc implements the limit for all callers of MS_LOG.
//
// Threads     All functions are thread-safe.
// Limits      Each warning or error appears at most 50 times in 10 seconds. The log level "debug"
//             turns the limit off.
#pragma once

namespace mainstay {

// Turns the limit on for this process. It is off by default, because it depends on the real clock.
void LimitRepeatedLogLines();
// Logs the number of suppressed lines for each message whose 10 seconds are over. The next limited
// line does that too, and FlushLog() does it for all messages.
void ReportSuppressedLogLines();

}  // namespace mainstay
