// Session: the protocol on a connection: HTTP/1.1 or HTTP/2. Bytes in, bytes out, no socket: a
// fuzzer or a simulator can drive it as the connection does.
#pragma once

#include <memory>
#include <string_view>

#include "net/http/http.h"
#include "net/io/memory_budget.h"
#include "net/io/out_queue.h"
#include "net/server/server.h"

namespace mainstay::net {

// What a session may ask of the connection under it.
class SessionHost {
 public:
  virtual ~SessionHost() = default;
  // There is output to be fetched with FillOutput().
  virtual void WantFlush() = 0;
  virtual Loop& loop() = 0;
  virtual const Peer& peer() = 0;
  virtual MemoryAccount& memory() = 0;
  // Counts and logs a refusal for lack of memory. Returns the text for the client.
  std::string_view RecordRefusal() { return memory().RecordRefusal(peer().address, loop().now()); }
};

class Session {
 public:
  virtual ~Session() = default;
  // False: the connection is to be closed once the output is out.
  virtual bool OnBytes(std::string_view bytes) = 0;
  // Moves output into the queue until it holds `bytes_max`. False: close once it is written.
  virtual bool FillOutput(OutQueue* out, size_t bytes_max) = 0;
  // True while more input is of no use (a response is under way, output is full).
  virtual bool input_paused() const { return false; }
  // Ends politely: GOAWAY, or "connection: close" after the present response.
  virtual void Shutdown() = 0;
  // Nothing is in progress.
  virtual bool idle() const = 0;
  // True if a response is under way that a peer may still read after closing its own side.
  virtual bool owes_response() const { return false; }
  // True if the output that is still queued is of no use to the peer.
  virtual bool aborted() const { return false; }
  // False: the peer took too long; close.
  virtual bool OnTick(MonoTime now) = 0;
  // The connection is gone. Calls OnClosed() of every sink.
  virtual void OnClosed() = 0;
};

struct SessionConfig {
  const ServerOptions* options;
  const ListenerOptions* listener;
};

std::unique_ptr<Session> NewHttp2Session(SessionHost& host, SessionConfig config);
std::unique_ptr<Session> NewHttp1Session(SessionHost& host, SessionConfig config);

}  // namespace mainstay::net
