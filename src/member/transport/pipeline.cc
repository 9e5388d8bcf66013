#include "member/transport/pipeline.h"

#include <algorithm>
#include <utility>

#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/http_status.h"
#include "base/common/log.h"
#include "raft/codec.h"

namespace mainstay::transport {

bool SaysRemoved(int status, std::string_view body) {
  return (status == kHttpForbidden || status == kHttpGone) &&
         body.find("removed member") != std::string_view::npos;
}

LogLevel LevelOfRefusal(int status, std::string_view body) {
  const bool is_temporary = status == kHttpNotFound || status == kHttpUnavailable;
  return is_temporary || SaysRemoved(status, body) ? LogLevel::kInfo : LogLevel::kWarn;
}

class Pipeline::Post : public Requester {
 public:
  Post(Pipeline& pipeline, const raft::Message& message)
      : Requester(pipeline.link_), pipeline_(pipeline) {
    net::ClientRequest request;
    request.method = "POST";
    request.path = "/raft";
    request.headers = link_.context.HeadersFor(link_.remote);
    request.headers.emplace_back("Content-Type", "application/protobuf");
    request.body = raft::EncodeMessage(message);
    request.timeout = link_.context.times.write;
    request.reuse = true;
    bytes_ = request.body.size();
    Start(link_.context.posts, link_.urls.Pick(), std::move(request));
  }

  void OnEnd(const net::Ended& ended) override {
    const bool delivered = ended.ok() && status_ == kHttpNoContent;
    if (ended.ok() && !delivered) {
      if (SaysRemoved(status_, body_)) {
        // A removed member may never receive the entry that removed it, and would keep campaigning.
        link_.context.host.OnRemoved(link_.remote);
      }
      // Status 412 reports a mismatch of the cluster ID, the version, the lineage or the receiver.
      // It is logged as an error, because it usually needs an operator. etcd does so for the first
      // two.
      pipeline_.LogRefusal(
          status_ == kHttpPreconditionFailed ? LogLevel::kError : LevelOfRefusal(status_, body_),
          fmt::format("{} ({})", body_.substr(0, body_.find('\n')), status_));
    }
    // A mismatch lasts until an operator acts. Without a pause, each Raft message would cause
    // another rejected request, and a warning in the peer's log.
    if (status_ == kHttpPreconditionFailed) {
      pipeline_.mismatches_.Failed(link_.context.loop.now());
    }
    if (delivered) {
      pipeline_.mismatches_.Reset();
      link_.events.OnSent(bytes_);
    } else {
      // As in etcd, a rejection also moves on to the next URL. This one may lead to another server.
      link_.urls.Failed(url_);
    }
    // Done() destroys this object, so it must be the last statement.
    pipeline_.Done(this, delivered, ended.ok());
  }

 private:
  Pipeline& pipeline_;
  size_t bytes_ = 0;
};

Pipeline::Pipeline(LinkRef link) : link_(link) {}

Pipeline::~Pipeline() = default;

bool Pipeline::Offer(raft::Message& message) {
  // A dead peer must not make the queue grow without bound. Raft repeats what it still needs.
  if (queue_.size() >= kPipelineQueueMax || link_.urls.size() == 0 ||
      mismatches_.Paused(link_.context.loop.now())) {
    return false;
  }
  queue_.push_back(std::move(message));
  StartSome();
  return true;
}

// Each concurrent request needs a TLS handshake. A peer that is short of processor time would never
// finish them, so there is one request at a time until the peer has responded.
void Pipeline::StartSome() {
  while (!queue_.empty() && posts_.size() < (reached_ ? kPipelinePostsMax : 1)) {
    auto post = std::make_unique<Post>(*this, queue_.front());
    queue_.pop_front();
    posts_.emplace(post.get(), std::move(post));
  }
}

void Pipeline::LogRefusal(LogLevel level, const std::string& refusal) {
  if (std::exchange(logged_, refusal) == refusal || !LogEnabled(level)) {
    return;
  }
  LogLine(level, __FILE__, __LINE__,
          refusal.starts_with(kClusterMismatch)
              ? "request sent was ignored due to cluster ID mismatch"
              : "request sent was ignored by peer")
      .Hex("remote-peer-id", link_.remote.value())
      .Error(refusal);
}

void Pipeline::Done(Post* post, bool delivered, bool reached) {
  MS_CHECK(posts_.erase(post) == 1);  // Each request completes exactly once (invariant I1).
  reached_ = reached;
  if (!delivered) {
    // The message is not sent again. It may have arrived, and a proposal must not be applied twice.
    // The report makes Raft repeat what is safe to repeat.
    link_.events.OnDropped(1);
  }
  StartSome();
}

}  // namespace mainstay::transport
