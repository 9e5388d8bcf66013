#include "cmd/proxy/upstream.h"

#include <grpcpp/generic/generic_stub.h>

#include <algorithm>
#include <deque>
#include <map>
#include <set>
#include <thread>
#include <utility>

#include "base/common/error_table.h"
#include "base/common/log.h"
#include "base/common/mutex.h"
#include "base/common/semver.h"
#include "client/grpc_setup.h"
#include "client/transport.h"
#include "net/io/loop_timer.h"

namespace mainstay::proxy {
namespace {

constexpr size_t kUpstreamCallsMax = 65536;
// The HTTP/2 flow-control window of each stream to a member. The window limits how much gRPC
// buffers for a client that is not reading. It is small because gRPC's buffers do not count toward
// the proxy's memory limits.
constexpr int kStreamWindowBytes = 256 << 10;
constexpr std::chrono::milliseconds kEndpointPoll{50};
constexpr int kEndpointPollsMax = 100;
// Each completed operation can hold a response. While this many wait for the event loop, the proxy
// stops polling gRPC, and thereby stops reading from the members.
constexpr int kPostedEventsMax = 32;

// The tag that identifies an asynchronous operation in gRPC's completion queue. It is a callback.
// When the operation completes, the event loop runs the callback and then deletes it.
using QueueTag = std::function<void(bool ok)>;

grpc::ByteBuffer ToGrpcBytes(const Buffer& bytes) {
  const grpc::Slice slice(bytes.data(), bytes.size());
  return {&slice, 1};
}

Buffer FromGrpcBytes(const grpc::ByteBuffer& bytes) {
  std::vector<grpc::Slice> slices;
  MS_CHECK(!bytes.Valid() || bytes.Dump(&slices).ok());
  MutableBuffer out(bytes.Length());
  char* to = out.data();
  for (const grpc::Slice& slice : slices) {
    to = std::copy_n(reinterpret_cast<const char*>(slice.begin()), slice.size(), to);
  }
  return std::move(out).Finish(bytes.Length());
}

class ChannelPool : public Upstream {
 public:
  ChannelPool(net::Loop& loop, client::Options options, bool ping_without_calls)
      : loop_(loop), options_(std::move(options)), ping_without_calls_(ping_without_calls) {}
  ~ChannelPool() override {
    queue_.Shutdown();
    poller_.join();
  }

  std::unique_ptr<UpstreamCall> Unary(UpstreamHead head,
                                      Buffer request,
                                      std::function<void(StatusOr<Buffer>)> done) override;
  std::unique_ptr<UpstreamCall> Open(UpstreamHead head,
                                     std::function<void(Buffer)> on_message,
                                     std::function<void(Status)> on_end) override;

  Status SetEndpoints(const std::vector<std::string>& endpoints) override {
    return UseEndpoints(endpoints, /*keep_channels=*/true);
  }
  Status Reconnect(bool end_streams) override;

  std::string PreferredEndpoint() override {
    for (const auto& [endpoint, channel] : channels_) {
      if (channel->GetState(false) == GRPC_CHANNEL_READY) {
        return endpoint;
      }
    }
    return channels_.begin()->first;
  }

 private:
  class CallState;
  class CallHandle;
  using Channels = std::map<std::string, std::shared_ptr<grpc::Channel>>;

  Status UseEndpoints(const std::vector<std::string>& endpoints, bool keep_channels) {
    MS_CHECK(!endpoints.empty());
    const Channels kept = keep_channels ? channels_ : Channels();
    Channels wanted;
    for (const std::string& endpoint : endpoints) {
      if (kept.contains(endpoint)) {
        wanted[endpoint] = kept.at(endpoint);
      } else {
        MS_ASSIGN_OR_RETURN(
            wanted[endpoint],
            client::OpenChannel(options_, endpoint, {ping_without_calls_, kStreamWindowBytes}));
      }
    }
    channels_ = wanted;
    for (const auto& [endpoint, channel] : wanted) {
      if (!kept.contains(endpoint)) {
        KeepConnected(endpoint, channel, GRPC_CHANNEL_IDLE);
      }
    }
    return absl::OkStatus();
  }

  void Poll() {
    void* tag = nullptr;
    for (bool ok = false; queue_.Next(&tag, &ok);) {
      loop_.Post([this, work = std::unique_ptr<QueueTag>(static_cast<QueueTag*>(tag)), ok] {
        (*work)(ok);
        MutexLock lock(mu_);
        --posted_;
        handled_.notify_one();
      });
      MutexLock lock(mu_);
      for (++posted_; posted_ >= kPostedEventsMax;) {
        handled_.wait(mu_);
      }
    }
  }

  // Keeps `channel` connected and logs its state changes. gRPC works on a connection only while a
  // completion queue is waiting for it, so this method always keeps one NotifyOnStateChange()
  // operation pending.
  void KeepConnected(const std::string& endpoint,
                     const std::shared_ptr<grpc::Channel>& channel,
                     grpc_connectivity_state before) {
    const grpc_connectivity_state state = channel->GetState(true);
    if (state != before && state == GRPC_CHANNEL_READY) {
      MS_LOG(kInfo, "connected to endpoint").Str("address", endpoint);
    } else if (state != before && state == GRPC_CHANNEL_TRANSIENT_FAILURE) {
      MS_LOG(kWarn, "cannot connect to endpoint").Str("address", endpoint);
    }
    const auto again = [this, endpoint, channel, state](bool) {
      if (channels_.contains(endpoint) && channels_[endpoint] == channel) {
        KeepConnected(endpoint, channel, state);
      }
    };
    channel->NotifyOnStateChange(state, std::chrono::system_clock::now() + std::chrono::seconds(10),
                                 &queue_, new QueueTag(again));
  }

  // Returns the next connected channel, in round-robin order. If no channel is connected and `any`
  // is false, returns null. If `any` is true, returns a disconnected channel instead, so that the
  // call fails with gRPC's connection error.
  std::shared_ptr<grpc::Channel> Pick(bool any) {
    for (size_t i = 0; i < channels_.size(); ++i) {
      const auto place = static_cast<ptrdiff_t>(next_++ % channels_.size());
      const std::shared_ptr<grpc::Channel>& channel = std::next(channels_.begin(), place)->second;
      if (channel->GetState(false) == GRPC_CHANNEL_READY) {
        return channel;
      }
    }
    return any ? channels_.begin()->second : nullptr;
  }

  net::Loop& loop_;
  const client::Options options_;
  const bool ping_without_calls_;
  Channels channels_;
  size_t next_ = 0;
  size_t calls_ = 0;
  std::set<CallState*> streams_;  // The streaming calls that have been started.
  grpc::CompletionQueue queue_;
  Mutex mu_;
  CondVar handled_;
  int posted_ ABSL_GUARDED_BY(mu_) = 0;
  std::thread poller_{[this] { Poll(); }};
};

// The state of one gRPC call to a member. The CallHandle and each pending gRPC operation hold a
// shared_ptr to this state.
class ChannelPool::CallState : public std::enable_shared_from_this<CallState> {
 public:
  // The call is unary if `on_message` is null.
  CallState(ChannelPool& pool,
            UpstreamHead head,
            std::function<void(Buffer)> on_message,
            std::function<void(StatusOr<Buffer>)> on_end)
      : pool_(pool),
        path_(std::move(head.path)),
        on_message_(std::move(on_message)),
        on_end_(std::move(on_end)),
        timer_(pool.loop_) {
    ++pool_.calls_;
    if (head.caller.retries) {
      context_.AddMetadata("client-api-version", kEtcdVersion);
    }
    if (!head.caller.token.empty()) {
      context_.AddMetadata("token", head.caller.token);
    }
    if (head.caller.require_leader) {
      context_.AddMetadata("hasleader", "true");
    }
    if (head.timeout) {
      context_.set_deadline(std::chrono::system_clock::now() + *head.timeout);
    }
  }
  ~CallState() {
    --pool_.calls_;
    pool_.streams_.erase(this);
  }

  // Cancels the stream. The `on_end` callback receives Unavailable, as if the connection had
  // broken.
  void Interrupt() {
    interrupted_ = true;
    context_.TryCancel();
  }

  void Start(int polls) {
    if (polls == 0 && pool_.calls_ > kUpstreamCallsMax) {
      return timer_.Set(
          {}, [this] { shared_from_this()->on_end_(EtcdStatus(Error::kTooManyRequests)); });
    }
    const auto channel = pool_.Pick(polls == kEndpointPollsMax ||
                                    std::chrono::system_clock::now() > context_.deadline());
    if (channel == nullptr) {
      return timer_.Set(kEndpointPoll, [this, polls] { Start(polls + 1); });
    }
    grpc::GenericStub stub(channel);
    if (on_message_ == nullptr) {
      unary_ = stub.PrepareUnaryCall(&context_, path_, ToGrpcBytes(writes_.front()), &pool_.queue_);
      writes_.clear();
      unary_->StartCall();
      return unary_->Finish(&received_, &status_, Tag(&CallState::OnFinished));
    }
    pool_.streams_.insert(this);
    stream_ = stub.PrepareCall(&context_, path_, &pool_.queue_);
    stream_->StartCall(Tag(&CallState::OnStarted));
  }

 private:
  friend class CallHandle;

  QueueTag* Tag(void (CallState::*step)(bool)) {
    return new QueueTag([self = shared_from_this(), step](bool ok) {
      if (!self->ended_) {
        (*self.*step)(ok);
      }
    });
  }
  void Pump() {
    if (ended_) {
      return;
    }
    if (!writes_.empty() && std::exchange(can_write_, false)) {
      grpc::WriteOptions options;
      if (closing_ && writes_.size() == 1) {
        options.set_last_message();
      }
      stream_->Write(ToGrpcBytes(writes_.front()), options, Tag(&CallState::OnWritten));
      writes_.pop_front();
    }
    if (!paused_ && std::exchange(can_read_, false)) {
      stream_->Read(&received_, Tag(&CallState::OnRead));
    }
  }
  // Called when the attempt to start a streaming call has completed. Enables reading even if the
  // attempt failed. The first read then fails too, and OnRead() fetches the call's error status
  // from gRPC.
  void OnStarted(bool ok) {
    can_read_ = true;
    OnWritten(ok);
  }
  void OnWritten(bool ok) {
    can_write_ = ok;
    Pump();
  }
  void OnRead(bool ok) {
    if (!ok) {
      return stream_->Finish(&status_, Tag(&CallState::OnFinished));
    }
    on_message_(FromGrpcBytes(received_));
    received_.Clear();
    can_read_ = true;
    Pump();
  }
  void OnFinished(bool) {
    ended_ = true;
    if (interrupted_) {
      return on_end_(Unavailable("the proxy reconnects because its trusted CAs have changed"));
    }
    Buffer response = FromGrpcBytes(received_);
    // This object lives until the client has read the response, and no budget covers gRPC's copy.
    received_.Clear();
    status_.ok() ? on_end_(std::move(response)) : on_end_(client::FromGrpc(status_));
  }

  ChannelPool& pool_;
  const std::string path_;
  const std::function<void(Buffer)> on_message_;
  const std::function<void(StatusOr<Buffer>)> on_end_;
  net::LoopTimer timer_;
  grpc::ClientContext context_;
  std::unique_ptr<grpc::GenericClientAsyncResponseReader> unary_;
  std::unique_ptr<grpc::GenericClientAsyncReaderWriter> stream_;
  std::deque<Buffer> writes_;
  grpc::ByteBuffer received_;
  grpc::Status status_;
  bool can_write_ = false, can_read_ = false, paused_ = false, closing_ = false, ended_ = false;
  bool interrupted_ = false;
};

Status ChannelPool::Reconnect(bool end_streams) {
  std::vector<std::string> endpoints;
  for (const auto& [endpoint, channel] : channels_) {
    endpoints.push_back(endpoint);
  }
  MS_RETURN_IF_ERROR(UseEndpoints(endpoints, /*keep_channels=*/false));
  if (end_streams) {
    for (CallState* stream : streams_) {
      stream->Interrupt();
    }
  }
  return absl::OkStatus();
}

class ChannelPool::CallHandle : public UpstreamCall {
 public:
  explicit CallHandle(std::shared_ptr<CallState> state) : state_(std::move(state)) {}
  ~CallHandle() override {
    if (!std::exchange(state_->ended_, true)) {
      state_->context_.TryCancel();
    }
  }
  void Write(Buffer message, bool last) override {
    MS_CHECK(!state_->closing_);
    state_->closing_ = last;
    state_->writes_.push_back(std::move(message));
    state_->Pump();
  }
  size_t queued_writes() const override { return state_->writes_.size(); }
  void SetReadPaused(bool paused) override {
    state_->paused_ = paused;
    state_->Pump();
  }

 private:
  const std::shared_ptr<CallState> state_;
};

std::unique_ptr<UpstreamCall> ChannelPool::Unary(UpstreamHead head,
                                                 Buffer request,
                                                 std::function<void(StatusOr<Buffer>)> done) {
  const auto state = std::make_shared<CallState>(*this, std::move(head), nullptr, std::move(done));
  auto handle = std::make_unique<CallHandle>(state);
  handle->Write(std::move(request), true);
  state->Start(0);
  return handle;
}

std::unique_ptr<UpstreamCall> ChannelPool::Open(UpstreamHead head,
                                                std::function<void(Buffer)> on_message,
                                                std::function<void(Status)> on_end) {
  const auto state = std::make_shared<CallState>(
      *this, std::move(head), std::move(on_message),
      [end = std::move(on_end)](const StatusOr<Buffer>& result) { end(result.status()); });
  state->Start(0);
  return std::make_unique<CallHandle>(state);
}

}  // namespace

std::unique_ptr<Upstream> NewUpstream(net::Loop& loop,
                                      const client::Options& options,
                                      bool ping_without_calls) {
  client::SetUpGrpcForProcess();
  return std::make_unique<ChannelPool>(loop, options, ping_without_calls);
}

}  // namespace mainstay::proxy
