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

class Pipeline::Post : public net::ResponseSink {
 public:
  Post(Pipeline& pipeline, const raft::Message& message)
      : pipeline_(pipeline), url_(pipeline.urls_.Pick()) {
    net::ClientRequest request;
    request.method = "POST";
    request.path = "/raft";
    request.headers = pipeline.context_.HeadersFor(pipeline.remote_);
    request.headers.emplace_back("Content-Type", "application/protobuf");
    request.body = raft::EncodeMessage(message);
    request.timeout = pipeline.context_.times.write;
    request.reuse = true;
    bytes_ = request.body.size();
    exchange_ = pipeline.context_.posts.Start(url_, std::move(request), *this);
  }
  void OnHead(int status, const net::Headers&) override { status_ = status; }
  void OnBody(std::string_view bytes) override {
    text_.append(bytes.substr(0, 1024 - text_.size()));
  }
  void OnEnd(const net::Ended& ended) override {
    std::string failure = ended.reason;
    if (ended.ok() && status_ != kHttpNoContent) {
      if (SaysRemoved(status_, text_)) {
        pipeline_.context_.host.OnRemoved(pipeline_.remote_);
      }
      failure = fmt::format("{} ({})", text_.substr(0, text_.find('\n')), status_);
    }
    if (status_ == kHttpPreconditionFailed) {
      pipeline_.mismatches_.Failed(pipeline_.context_.loop.now());
    }
    if (failure.empty()) {
      pipeline_.mismatches_.Reset();
      pipeline_.events_.OnSent(bytes_);
    } else {
      pipeline_.urls_.Failed(url_);
    }
    // Done() destroys this object, so it must be the last statement.
    pipeline_.Done(this, failure, ended.ok());
  }

 private:
  Pipeline& pipeline_;
  const net::Url url_;
  size_t bytes_ = 0;
  int status_ = 0;
  std::string text_;
  std::unique_ptr<net::Exchange> exchange_;
};

Pipeline::Pipeline(const LinkContext& context,
                   MemberId remote,
                   UrlPicker& urls,
                   StreamEvents& events)
    : context_(context), remote_(remote), urls_(urls), events_(events) {}

Pipeline::~Pipeline() = default;

bool Pipeline::Offer(raft::Message& message) {
  if (queue_.size() >= kPipelineQueueMax || urls_.size() == 0 ||
      mismatches_.Paused(context_.loop.now())) {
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

void Pipeline::Done(Post* post, const std::string& failure, bool reached) {
  MS_CHECK(posts_.erase(post) == 1);  // Each request completes exactly once (invariant I1).
  reached_ = reached;
  if (!failure.empty()) {
    if (reached && failure != logged_) {
      logged_ = failure;
      MS_LOG(kError, failure.starts_with(kClusterMismatch)
                         ? "request sent was ignored due to cluster ID mismatch"
                         : "request sent was ignored by peer")
          .Hex("remote-peer-id", remote_.value())
          .Error(failure);
    }
    events_.OnDropped(1);
  }
  StartSome();
}

}  // namespace mainstay::transport
