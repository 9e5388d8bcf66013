// A Session implements HTTP/1.1 or HTTP/2 for one server connection. It consumes and produces bytes
// but never touches a socket, so tests and fuzzers can run it without a network. All methods run on
// the connection's event loop.
#pragma once

#include <memory>
#include <string_view>

#include "net/http/http.h"
#include "net/io/memory_budget.h"
#include "net/io/out_queue.h"
#include "net/server/server.h"

namespace mainstay::net {

// The services that a Session needs from its connection.
class SessionHost {
 public:
  virtual ~SessionHost() = default;
  // Tells the connection that the session has output. The connection then calls
  // Session::FillOutput() at the end of the event loop iteration.
  virtual void WantFlush() = 0;
  virtual Loop& loop() = 0;
  virtual const Peer& peer() = 0;
  virtual MemoryAccount& memory() = 0;
  // Counts and logs a request that was rejected for lack of memory. Returns the error text for the
  // client.
  std::string_view RecordRefusal() { return memory().RecordRefusal(peer().address, loop().now()); }
};

class Session {
 public:
  virtual ~Session() = default;
  // Processes input from the client. Returns false if the connection must be closed after the
  // remaining output is written.
  virtual bool OnBytes(std::string_view bytes) = 0;
  // Moves pending output into `out`, and stops once `out` holds `bytes_max` bytes or more. Returns
  // false if the connection must be closed after the output is written.
  virtual bool FillOutput(OutQueue* out, size_t bytes_max) = 0;
  // Returns true while the connection should stop reading, for example because too much output is
  // queued.
  virtual bool input_paused() const { return false; }
  // Starts a graceful shutdown with GOAWAY, or with "Connection: close" on the current response.
  virtual void Shutdown() = 0;
  // Returns true if no request is in progress.
  virtual bool idle() const = 0;
  // Returns true if the session still has a response of finite length to send. The connection then
  // stays open even if the client has closed its sending side.
  virtual bool owes_response() const { return false; }
  // Reports that the client has closed its sending side. Calls may be repeated.
  virtual void OnHangup() {}
  // Returns true if the response was aborted, so the queued output can be discarded.
  virtual bool aborted() const { return false; }
  // Returns the memory that the protocol holds and that no request pays for (see OverheadBudget).
  virtual size_t overhead_bytes() const { return 0; }
  // Called once a second. Returns false if the client has timed out and the connection must be
  // closed.
  virtual bool OnTick(MonoTime now) = 0;
  // Called when the connection has closed. The session must then call StreamSink::OnClosed() for
  // each request in progress.
  virtual void OnClosed() = 0;
};

struct SessionConfig {
  const ServerOptions* options;
  const ListenerOptions* listener;
};

// Each of these functions creates the session for a new connection. `host` and the options in
// `config` must outlive the session.
std::unique_ptr<Session> NewHttp2Session(SessionHost& host, SessionConfig config);
std::unique_ptr<Session> NewHttp1Session(SessionHost& host, SessionConfig config);

}  // namespace mainstay::net
