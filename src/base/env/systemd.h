// The two messages that we send to systemd. Each is one datagram on a unix socket.
//
// Threads  Any. A call waits up to five seconds for room in the receiver's queue.
// Limits   A journal line is cut at 128 KiB, so that it fits a socket's default buffer.
// Sources  sd_notify(3), and "Native Journal Protocol" in systemd's documentation.
#pragma once

#include <string_view>

#include "base/common/status.h"

namespace mainstay {

// Reports readiness to $NOTIFY_SOCKET, if that is set, and logs the outcome in etcd's words.
void NotifySystemd();

// `priority` is syslog's number.
Status SendToJournal(int priority, std::string_view line);

}  // namespace mainstay
