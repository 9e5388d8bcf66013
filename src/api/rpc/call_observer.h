// The interfaces through which the audit log and the tracer follow calls.
//
// Role        Services::Begin() asks each CallRecorder for a CallObserver, which the Call then owns.
//             A member without these features has no recorders, so its calls have no observers.
// Threads     An observer is used on the event loop of its call. CallRecorder::Observe() must be
//             thread-safe.
// Ownership   A Call can outlive the recorders, so an observer's destructor must not use them.
#pragma once

#include <cstdint>
#include <memory>
#include <string_view>
#include <vector>

#include "api/rpc/status.h"
#include "base/common/error.h"

namespace mainstay::member {
struct Reply;
}

namespace mainstay::api {

class Call;

// Receives the events of one call. The request and the results are in Call::trace().
class CallObserver {
 public:
  virtual ~CallObserver() = default;
  // Reports that the call may last long, and is about to release CallTrace::request. That happens
  // when a lock request or a server stream begins, and before a large response is streamed.
  virtual void OnReleasingRequest() = 0;
  // Reports that a watch stream has received `request`, an encoded WatchRequest that creates a
  // watcher. `refusal` is the result of the permission check.
  virtual void OnWatchCreate(std::string_view request, Error refusal) = 0;
  // These two methods report that a keep-alive stream has begun and has completed one renewal.
  virtual void OnRenewalBegan(int64_t /*lease*/) {}
  virtual void OnRenewalEnded() {}
  // Reports that the call ends with `status`. The status has no message if the transport has ended
  // the call, for example because the client has disconnected.
  virtual void OnEnd(const GrpcStatus& status) = 0;
  // Reports a reply of the member that has arrived after OnEnd(), and that the client never sees.
  virtual void OnLateReply(const member::Reply& /*reply*/) {}
};

class CallRecorder {
 public:
  virtual ~CallRecorder() = default;
  // Returns an observer for the new call `call`, or null if the call is not to be recorded.
  virtual std::unique_ptr<CallObserver> Observe(Call& call) = 0;
};

using CallRecorders = std::vector<std::unique_ptr<CallRecorder>>;

}  // namespace mainstay::api
