// ConsoleHandler serves the HTTP requests of `mainstayctl console`:
//
//   GET  /, /NAME      A file of the page. The files contain no data, so they need no session.
//   POST /session      Exchanges the one-time token for a session secret.
//   POST /api/METHOD   Calls a read-only method of mainstay.Admin. It needs a session secret.
//                      The methods ObjectKey and KeyChange (key_change.h) are the console's own.
//   POST /api/Findings Returns the DoctorReport of `status`. It needs a session secret too.
//
// The POST requests carry their secret in the header "Authorization: Bearer SECRET". The bodies of
// /api/ use protobuf's standard JSON mapping. That mapping writes 64-bit integers as strings, so
// JavaScript does not round them. If the cluster fails a call, the response has the status 503 and
// the body {"code": gRPC status code, "message": text}.
//
// Threads     Requests run on the server's event loop. Calls to the cluster block, so they run on a
//             thread pool.
// Ownership   The arguments of the constructor must outlive the handler.
// Limits      A request body has at most 64 KiB. Eight calls run at a time, and 32 more can wait.
#pragma once

#include <memory>

#include "base/env/executor.h"
#include "client/admin_client.h"
#include "cmd/ctl/console/access.h"
#include "cmd/ctl/console/key_change.h"
#include "cmd/ctl/health/collector.h"
#include "cmd/session/session.h"
#include "net/http/http.h"

namespace mainstay::cmd {

class ConsoleHandler : public net::Handler {
 public:
  ConsoleHandler(const ConnectedSession& cluster, ConsoleAccess& access, ConsoleDiffs diffs);
  std::unique_ptr<net::StreamSink> OnRequest(net::Stream& stream) override;

 private:
  class HttpRequest;
  const ConnectedSession& cluster_;
  const ConsoleDiffs diffs_;
  ConsoleAccess& access_;
  client::AdminClient admin_;
  FactCollector collector_;
  std::unique_ptr<WorkPool> calls_;
};

}  // namespace mainstay::cmd
