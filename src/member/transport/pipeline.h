// Pipeline sends Raft messages to one peer as individual POST /raft requests. As in etcd's
// rafthttp, it is the fallback while no stream to that peer is open.
//
// Invariants  I1 Each POST request completes exactly once.
// Threads     All methods run on the "peer" event loop.
// Limits      At most kPipelinePostsMax requests run at once, and kPipelineQueueMax messages wait.
//             Both numbers are etcd's. A request times out after LinkTimes::write.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "base/common/backoff.h"
#include "base/common/log.h"
#include "member/transport/link_part.h"
#include "raft/types.h"

namespace mainstay::transport {

class Pipeline {
 public:
  explicit Pipeline(LinkRef link);
  Pipeline(const Pipeline&) = delete;
  Pipeline& operator=(const Pipeline&) = delete;
  ~Pipeline();
  // Moves `message` into the send queue. Returns false and leaves `message` unchanged if the queue
  // is full or the peer has no URL. Also returns false for a while after the peer has responded
  // with HTTP status 412. That status reports a lasting problem, such as a cluster ID mismatch.
  bool Offer(raft::Message& message);

 private:
  class Post;
  void StartSome();
  void LogRefusal(LogLevel level, const std::string& refusal);
  void Done(Post* post, bool delivered, bool reached);

  const LinkRef link_;
  std::deque<raft::Message> queue_;
  std::map<Post*, std::unique_ptr<Post>> posts_;
  // Delays sending while the peer keeps rejecting messages with HTTP status 412 (Precondition
  // Failed), for example because of a cluster ID mismatch.
  Backoff mismatches_{net::kRejectionPauseMin, net::kRejectionPauseMax};
  bool reached_ = false;  // True if the peer has responded to the last request.
  std::string logged_;    // The last error that was logged, to avoid repeating it.
};

// Returns true if a peer's response says that this member has been removed from the cluster. This
// function checks `body` as well as `status`, because etcd also uses status 403 for a message that
// was delivered to the wrong member.
bool SaysRemoved(int status, std::string_view body);

// Returns the level at which to log that a peer has refused a stream or a message. A refusal is no
// warning if it belongs to an ordinary start or change of the membership: the peer does not know
// this member yet, is not ready yet, or reports this member's removal, which is logged elsewhere.
LogLevel LevelOfRefusal(int status, std::string_view body);

}  // namespace mainstay::transport
