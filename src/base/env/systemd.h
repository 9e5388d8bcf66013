// Sends notifications and journal entries to systemd. Each message is one datagram on
// a Unix socket.
//
// Threads     All functions are thread-safe. They block for up to five seconds if systemd's receive
//             queue is full.
// Limits      A journal line is truncated to 128 KiB, so that it fits in a default socket buffer.
// Sources     sd_notify(3), and "Native Journal Protocol" in systemd's documentation.
#pragma once

#include <string_view>

#include "base/common/status.h"

namespace mainstay {

// Tells systemd that the server is ready, if $NOTIFY_SOCKET is set. Logs the same messages as etcd.
void NotifySystemd();

// Sets the line of text that `systemctl status` shows, if $NOTIFY_SOCKET is set. An empty `text`
// removes the line. Logs a warning if that fails.
void SetSystemdStatus(std::string_view text);

// Writes one line to the systemd journal. `priority` is a syslog priority, from 0 to 7.
Status SendToJournal(int priority, std::string_view line);

}  // namespace mainstay
