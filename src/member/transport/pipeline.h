// Pipeline: sends each message to a member as one POST /raft, while its stream is down.
//
// Invariants  I1 each POST ends exactly once.
// Threads     The loop's.
// Limits      kPipelinePostsMax at a time, kPipelineQueueMax wait; Offer() refuses more. An answer is
//             awaited for LinkTimes::write.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "member/transport/link_context.h"
#include "member/transport/stream_writer.h"
#include "member/transport/url_picker.h"
#include "raft/types.h"

namespace mainstay::transport {

class Pipeline {
 public:
  Pipeline(const LinkContext& context, MemberId remote, UrlPicker& urls, StreamEvents& events);
  Pipeline(const Pipeline&) = delete;
  Pipeline& operator=(const Pipeline&) = delete;
  ~Pipeline();
  // False if the queue is full or the member is in back-off. The message is then unchanged.
  bool Offer(raft::Message& message);

 private:
  class Post;
  void StartSome();
  void Done(Post* post, const std::string& failure, bool reached);

  const LinkContext& context_;
  const MemberId remote_;
  UrlPicker& urls_;
  StreamEvents& events_;
  std::deque<raft::Message> queue_;
  std::map<Post*, std::unique_ptr<Post>> posts_;
  net::Backoff mismatches_;  // answers that name another cluster or version
  std::string logged_;       // the last refusal logged, to avoid repeats
};

// True if an answer says that this member was removed from the cluster. etcd's members answer 403
// also to a message that was meant for another member.
bool SaysRemoved(int status, std::string_view body);

}  // namespace mainstay::transport
