// The gRPC proxy's Watch service. Client watchers with the same keys, options and metadata share
// one watch stream to a member. That shared stream is called a feed (WatchFeed).
//
// Each new watcher starts with a feed of its own, so that the member checks the client's
// permissions and reports the start revision. Later, the watcher moves to an equivalent feed that
// has caught up with the store, if the move skips no events.
//
// If a client stops reading, its watchers leave their feeds. When the client reads again, each
// watcher gets a new feed that starts at the watcher's next revision. No event is lost or repeated.
#include <algorithm>
#include <chrono>
#include <cstdint>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <utility>

#include "base/common/error_table.h"
#include "base/wire/parse.h"
#include "cmd/proxy/key_space.h"
#include "cmd/proxy/served_call.h"
#include "net/io/loop_timer.h"
#include "proto/etcdserverpb/rpc.pb.h"

namespace mainstay::proxy {
namespace {

using etcdserverpb::WatchResponse;

constexpr int64_t kNoWatchId = -1;
// Maximum number of watch streams from the proxy to the members. The proxy allows itself 65,536
// concurrent gRPC calls in total. This lower limit keeps watches from using all of them.
constexpr size_t kFeedsMax = 48000;
constexpr std::chrono::milliseconds kFeedReopenPause{100};
// An estimate of what a feed that starts in the past receives before the proxy can pause it.
constexpr size_t kExpectedCatchUpBytes = 8 << 20;

class WatchFeed;
class ProxiedWatchCall;

struct FeedRegistry {
  Gauge& shared_watchers;
  Counter& shared_events;
  // The proxy's own watches on the members that a client's watcher can share. A watch is listed
  // once it has caught up with the store's current revision. The map key is the client's auth
  // token, require-leader flag and WatchCreateRequest, because only identical watches can be
  // shared.
  std::multimap<std::string, WatchFeed*> caught_up{};
  size_t watcher_bytes = 0;
  size_t feeds = 0;
  // How many watchers one client connection has, and how much memory they use.
  struct Share {
    size_t bytes = 0, watchers = 0;
  };
  // The watcher count and watcher memory of each client connection, keyed by the client's address.
  std::map<std::string, Share> shares{};

  // Returns true if the client connection from `address` may create another watcher. The proxy
  // limits the total memory of all watchers, and the number of its own watches on the members. A
  // single connection may use only half of each limit.
  bool HasCapacityFor(const std::string& address, const Budgets& budgets) const {
    const auto found = shares.find(address);
    const Share own = found != shares.end() ? found->second : Share();
    const size_t bytes_max = budgets.watcher_bytes / 2;
    return watcher_bytes <= bytes_max && own.bytes <= bytes_max / 2 &&
           feeds < (own.watchers < kFeedsMax / 2 ? kFeedsMax : kFeedsMax / 2);
  }
  void Charge(const std::string& address, size_t bytes) {
    watcher_bytes += bytes;
    shares[address].bytes += bytes;
    ++shares[address].watchers;
  }
  void Release(const std::string& address, size_t bytes) {
    watcher_bytes -= bytes;
    shares[address].bytes -= bytes;
    if (--shares[address].watchers == 0) {
      shares.erase(address);
    }
  }
};

struct ProxiedWatcher {
  ProxiedWatchCall* client = nullptr;
  int64_t id = 0;
  // The client's WatchCreateRequest without the watch ID and the start revision. Watchers that
  // differ only in these two fields can share one watch on a member.
  etcdserverpb::WatchCreateRequest request;
  // The source of this watcher's events: a watch that the proxy has opened on a member. Null while
  // the watcher is paused because the client reads too slowly.
  std::shared_ptr<WatchFeed> feed;
  bool created = false;
  int64_t next = 0;  // All events before this revision have been sent to the client.
  // The latest revision that the proxy has reported to the client for this watcher, in an event or
  // a progress notification.
  int64_t reported = 0;
  // The revision in the member's last progress response for this watcher, or 0 if there was none.
  int64_t confirmed = 0;
  // Estimated memory usage of this watcher. The estimate includes a whole stream to a member
  // (WatchFeed) even while that stream is shared, because the watcher may need its own stream
  // later.
  size_t bytes = 0;
};

// One watch that the proxy has opened on a member. Its events go to one or more client watchers.
// Each of those watchers holds a shared_ptr to the WatchFeed, so the watch ends when the last
// watcher leaves.
class WatchFeed : public std::enable_shared_from_this<WatchFeed> {
 public:
  WatchFeed(FeedRegistry& registry, const ProxiedWatcher& first);
  ~WatchFeed() {
    --registry_.feeds;
    Unlist();
  }
  void Add(ProxiedWatcher& watcher);
  static void Remove(ProxiedWatcher& watcher);
  // Opens this watch on a member. Several client watchers may share the watch, so it starts at the
  // lowest revision that any of them still needs.
  void Open();
  void RequestProgress();

 private:
  void OnResponse(const Buffer& bytes);
  void OnEnd(const Status& status);
  void Distribute(WatchResponse& response);
  void MergeOrList();
  void Unlist();

  FeedRegistry& registry_;
  const ProxyContext& context_;
  const UpstreamHead head_;
  const std::string key_;
  std::set<ProxiedWatcher*> watchers_;
  std::unique_ptr<UpstreamCall> upstream_;
  net::LoopTimer reopen_;
  int64_t next_ = 0;  // The next revision that the member is expected to send on this stream.
  // The highest revision that the member has reported. The header of past events can be lower.
  int64_t store_revision_ = 0;
  std::multimap<std::string, WatchFeed*>::iterator listing_;
};

// One client's Watch stream, with all of its watchers.
class ProxiedWatchCall : public ServedCall {
 public:
  ProxiedWatchCall(const IncomingCall& incoming, FeedRegistry& registry)
      : ServedCall(incoming), registry_(registry), resume_(incoming.context.loop) {}
  ~ProxiedWatchCall() override {
    while (!watchers_.empty()) {
      Erase(watchers_.begin()->second);
    }
  }

  void OnMessage(Buffer bytes) override {
    etcdserverpb::WatchRequest request;
    if (!wire::Parse(bytes.view(), &request)) {
      Finish(MalformedRequest());
    } else if (request.has_create_request()) {
      Create(*request.mutable_create_request());
    } else if (request.has_progress_request()) {
      RequestProgress();
    } else if (request.has_cancel_request() &&
               watchers_.contains(request.cancel_request().watch_id())) {
      WatchResponse response = NewResponse(0);
      response.set_canceled(true);
      Cancel(watchers_[request.cancel_request().watch_id()], response);
    }
  }
  // The watchers keep running after the client has closed its sending side, as they do on a member.
  void OnHalfClose() override {}
  void OnWritten(size_t) override {
    if (!waiting_.empty() && !congested()) {
      ResumeSoon();
    }
  }

  void OnCreated(ProxiedWatcher& watcher, WatchResponse response) {
    EndOpening(watcher);
    if (std::exchange(watcher.created, true)) {
      // The client already has a create response for this watcher, so do not send a second one. The
      // proxy has only reopened its own watch on the member, for example after a lost connection.
      //
      // The member may reject the reopened watch, typically because the client's auth token has
      // expired. Fail with Unavailable in that case, so that the client reconnects with a new
      // token.
      return response.canceled() ? Finish(Unavailable(response.cancel_reason())) : void();
    }
    header_ = response.header();
    creating_ = false;
    ResumeSoon();
    if (response.canceled()) {
      next_id_ -= watcher.id == next_id_ - 1 ? 1 : 0;
      Erase(watcher);
    } else {
      watcher.next = watcher.next > 0 ? watcher.next : header_.revision() + 1;
      watcher.reported = watcher.next - 1;
      response.set_watch_id(watcher.id);
    }
    Reply(response);
  }

  // Sends the client the events in `response`, skipping any that `watcher` has already received.
  // `encoded` is the serialized `response` without a watch ID, so that all watchers of the same
  // keys can share one buffer.
  void OnEvents(ProxiedWatcher& watcher, const WatchResponse& response, Buffer encoded) {
    const auto& events = response.events();
    const int64_t last =
        events.empty() ? response.header().revision() : events.rbegin()->kv().mod_revision();
    if (last < watcher.next - (events.empty() ? 1 : 0)) {
      return;
    }
    if (congested() || (!events.empty() && !in().call.memory().Reserve(encoded.size()))) {
      waiting_.insert(watcher.id);
      // The client cannot take more data, so drop these events and detach the watcher from the
      // member. After a pause, ResumeSoon() opens a new watch that starts with the dropped events.
      // A timer is needed because the memory budget does not signal when space becomes free.
      ResumeSoon(kFeedReopenPause);
      return WatchFeed::Remove(watcher);
    }
    const int64_t from = std::exchange(watcher.next, last + 1);
    if (events.empty() && !watcher.request.progress_notify()) {
      return;
    }
    watcher.reported = last;
    header_ = response.header();
    if (!events.empty() && events[0].kv().mod_revision() < from) {
      WatchResponse rest = NewResponse(0);
      for (const mvccpb::Event& event : events) {
        if (event.kv().mod_revision() >= from) {
          *rest.add_events() = event;
        }
      }
      encoded = wire::Serialize(rest);
    }
    // Set the watch ID by appending a second message that has only that field. Protobuf parses
    // concatenated messages as one. This way all watchers share the encoded events without copying
    // them.
    WatchResponse id;
    id.set_watch_id(watcher.id);
    BufferChain message(std::move(encoded));
    message.Append(wire::Serialize(id));
    Send(std::move(message));
  }

  // Records that a member has sent all events up to `revision` for `watcher`, in response to a
  // progress request.
  //
  // A progress notification must be true for all of the client's watchers, but each watcher may use
  // a different stream to a member. This method therefore waits for all responses, and then
  // notifies the client of the lowest revision. As in etcd, the notification is skipped if the
  // client has already seen a higher revision.
  void OnProgress(ProxiedWatcher& watcher, int64_t revision) {
    if (unconfirmed_.erase(watcher.id) == 0) {
      return;
    }
    watcher.confirmed = revision;
    if (!unconfirmed_.empty()) {
      return;
    }
    int64_t reported = 0;
    for (const auto& [id, each] : watchers_) {
      revision = std::min(revision, std::max(each.confirmed, each.reported));
      reported = std::max(reported, each.reported);
    }
    if (revision >= reported) {
      header_.set_revision(revision);
      Reply(NewResponse(kNoWatchId));
    }
  }
  bool AwaitsProgress(const ProxiedWatcher& watcher) const {
    return unconfirmed_.contains(watcher.id);
  }

  void Cancel(ProxiedWatcher& watcher, WatchResponse response) {
    response.set_watch_id(watcher.id);
    EndOpening(watcher);
    Erase(watcher);
    Reply(response);
  }

 private:
  WatchResponse NewResponse(int64_t id) const {
    WatchResponse response;
    *response.mutable_header() = header_;
    response.set_watch_id(id);
    return response;
  }
  void Reply(const WatchResponse& response) { Send(BufferChain(wire::Serialize(response))); }
  void Refuse(std::string_view reason) {
    WatchResponse response = NewResponse(kNoWatchId);
    response.set_created(true);
    response.set_canceled(true);
    response.set_cancel_reason(std::string(reason));
    Reply(response);
  }

  void Create(etcdserverpb::WatchCreateRequest& request) {
    int64_t id = request.watch_id();
    if (id != 0 && watchers_.contains(id)) {
      return Refuse(ErrorText(Error::kDuplicateWatchId));
    }
    if (!registry_.HasCapacityFor(address(), in().context.budgets)) {
      return Refuse("grpc-proxy: the memory budget for watchers is used up");
    }
    if (id == 0) {
      while (watchers_.contains(next_id_)) {
        ++next_id_;
      }
      id = next_id_++;
    }
    ProxiedWatcher& watcher = watchers_[id];
    watcher.client = this;
    watcher.id = id;
    watcher.next = request.start_revision();
    request.clear_watch_id();
    request.clear_start_revision();
    request.clear_fragment();
    EnterNamespace(in().context.key_prefix, request);
    watcher.request = std::move(request);
    watcher.bytes = 512 + 4 * (watcher.request.ByteSizeLong() + in().caller.token.size());
    registry_.Charge(address(), watcher.bytes);
    // Stop reading the client's requests until the member has confirmed this watcher. Otherwise the
    // create responses could be reordered, and clients expect them in request order.
    creating_ = true;
    SetInputPaused(true);
    if (watcher.next <= 0) {
      return OpenFeed(watcher);
    }
    waiting_.insert(id);
    ResumeSoon();
  }

  // Opens the feed of one waiting watcher, if the client's connection has room for its old events.
  // gRPC buffers those outside the memory budget, so the feeds must not all start at once.
  void OpenNextFeed() {
    if (ended() || opening_) {
      return;
    }
    net::ResponseMemory& memory = in().call.memory();
    memory.Expect(0);
    if (waiting_.empty() || congested()) {
      return;
    }
    if (!memory.HasCapacity(net::ResponseMemory::Source::kMemory)) {
      return ResumeSoon(kFeedReopenPause);
    }
    memory.Expect(kExpectedCatchUpBytes);
    const auto next = waiting_.upper_bound(last_opened_);
    last_opened_ = waiting_.extract(next != waiting_.end() ? next : waiting_.begin()).value();
    opening_ = true;
    OpenFeed(watchers_.at(last_opened_));
  }

  void EndOpening(const ProxiedWatcher& watcher) {
    if (watcher.id == last_opened_ && std::exchange(opening_, false)) {
      ResumeSoon();
    }
  }

  void OpenFeed(ProxiedWatcher& watcher) {
    std::make_shared<WatchFeed>(registry_, watcher)->Add(watcher);
    watcher.feed->Open();
  }

  void RequestProgress() {
    for (auto& [id, watcher] : watchers_) {
      unconfirmed_.insert(id);
      if (watcher.feed != nullptr) {
        watcher.feed->RequestProgress();
      }
    }
  }

  // After `pause`, starts the next watcher in `waiting_`, and
  // resumes reading the client's requests.
  //
  // This work always runs from a timer, even if `pause` is zero. The caller may be iterating over
  // the watchers, and a client request could remove one of them.
  void ResumeSoon(std::chrono::nanoseconds pause = {}) {
    resume_.Set(pause, [this] {
      OpenNextFeed();
      SetInputPaused(creating_);
    });
  }

  void Erase(ProxiedWatcher& watcher) {
    const int64_t id = watcher.id;
    WatchFeed::Remove(watcher);
    registry_.Release(address(), watcher.bytes);
    waiting_.erase(id);
    unconfirmed_.erase(id);
    watchers_.erase(id);
  }

  FeedRegistry& registry_;
  std::map<int64_t, ProxiedWatcher> watchers_;
  // IDs of the watchers that must catch up, or whose client could not take more events. They have
  // no stream to a member until ResumeSoon() opens one.
  std::set<int64_t> waiting_;
  int64_t last_opened_ = kNoWatchId;  // The watchers in `waiting_` take turns, by their IDs.
  bool opening_ = false;  // True until the member has confirmed the feed of `last_opened_`.
  // After the client has sent a progress request, the IDs of the watchers that still await a
  // member's response to it. The client gets its progress notification when this set becomes empty.
  std::set<int64_t> unconfirmed_;
  etcdserverpb::ResponseHeader header_;  // The last header that was sent to the client.
  int64_t next_id_ = 0;
  bool creating_ = false;
  net::LoopTimer resume_;
};

WatchFeed::WatchFeed(FeedRegistry& registry, const ProxiedWatcher& first)
    : registry_(registry),
      context_(first.client->in().context),
      head_(first.client->head()),
      key_(head_.caller.key() + first.request.SerializeAsString()),
      reopen_(context_.loop),
      listing_(registry.caught_up.end()) {
  ++registry_.feeds;
}

void WatchFeed::Add(ProxiedWatcher& watcher) {
  MS_CHECK(watcher.feed == nullptr);
  registry_.shared_watchers.Add(watchers_.empty() ? 0 : 1);
  watchers_.insert(&watcher);
  watcher.feed = shared_from_this();
}

void WatchFeed::Remove(ProxiedWatcher& watcher) {
  if (const std::shared_ptr<WatchFeed> feed = std::move(watcher.feed)) {
    feed->watchers_.erase(&watcher);
    feed->registry_.shared_watchers.Add(feed->watchers_.empty() ? 0 : -1);
  }
}

void WatchFeed::Open() {
  MS_CHECK(!watchers_.empty());
  next_ = INT64_MAX;
  for (const ProxiedWatcher* const watcher : watchers_) {
    next_ = std::min(next_, watcher->next);
  }
  etcdserverpb::WatchRequest request;
  etcdserverpb::WatchCreateRequest& create = *request.mutable_create_request();
  create = (*watchers_.begin())->request;
  create.set_start_revision(next_);
  // Always ask for progress notifications, even if no client wants them. If this stream breaks, the
  // proxy reopens it at revision `next_`. Without notifications, `next_` would not advance while
  // the watched keys are idle, and that revision could be compacted in the meantime.
  create.set_progress_notify(true);
  // Use shared_from_this() to keep this WatchFeed alive during OnResponse(). The watchers own the
  // WatchFeed, and OnResponse() may remove the last watcher.
  upstream_ = context_.upstream.Open(
      head_, [this](const Buffer& bytes) { shared_from_this()->OnResponse(bytes); },
      [this](const Status& status) { OnEnd(status); });
  upstream_->Write(wire::Serialize(request));
}

void WatchFeed::RequestProgress() {
  // Send a progress request, unless an unsent one is already queued. Only the first message on this
  // stream is a create request, so two queued messages must include a progress request.
  if (upstream_ != nullptr && upstream_->queued_writes() < 2) {
    etcdserverpb::WatchRequest request;
    request.mutable_progress_request();
    upstream_->Write(wire::Serialize(request));
  }
}

void WatchFeed::OnResponse(const Buffer& bytes) {
  WatchResponse response;
  if (!wire::Parse(bytes.view(), &response)) {
    return OnEnd(MalformedResponse());
  }
  Distribute(response);
  if (response.canceled()) {
    // The member has canceled the watch, so end this stream. There are two possible causes:
    // - The member rejected the create request. Distribute() has already told every client.
    // - A compaction. Distribute() has canceled the client watchers that needed a compacted
    //   revision. Others that share this stream may be further ahead, so pass an OK status, which
    //   makes OnEnd() reopen the stream for them.
    return OnEnd(response.created() ? Internal(response.cancel_reason()) : absl::OkStatus());
  }
  if (!response.events().empty()) {
    next_ = response.events().rbegin()->kv().mod_revision() + 1;
  } else if (!response.created() || next_ == 0) {
    next_ = std::max(next_, response.header().revision() + 1);
  }
  store_revision_ = std::max(store_revision_, response.header().revision());
  MergeOrList();
}

void WatchFeed::Distribute(WatchResponse& response) {
  LeaveNamespace(context_.key_prefix, response);
  const Buffer encoded = wire::Serialize(response);
  registry_.shared_events.Add(static_cast<double>(watchers_.size() - 1) * response.events_size());
  for (auto place = watchers_.begin(); place != watchers_.end();) {
    // Advance the iterator first, because the calls below may remove this watcher from `watchers_`.
    ProxiedWatcher& watcher = **place++;
    if (response.created()) {
      watcher.client->OnCreated(watcher, response);
    } else if (response.canceled()) {
      if (response.compact_revision() <= next_ || watcher.next < response.compact_revision()) {
        watcher.client->Cancel(watcher, response);
      }
    } else if (response.watch_id() == kNoWatchId) {
      watcher.next = std::max(watcher.next, response.header().revision() + 1);
      watcher.client->OnProgress(watcher, response.header().revision());
    } else {
      watcher.client->OnEvents(watcher, response, encoded);
    }
  }
}

void WatchFeed::MergeOrList() {
  const auto [first, end] = registry_.caught_up.equal_range(key_);
  for (auto place = first; place != end; ++place) {
    WatchFeed& other = *place->second;
    if (&other == this || other.next_ > next_) {
      continue;
    }
    while (!watchers_.empty()) {
      ProxiedWatcher& watcher = **watchers_.begin();
      MS_CHECK(watcher.next >= other.next_);
      Remove(watcher);
      other.Add(watcher);
      if (watcher.client->AwaitsProgress(watcher)) {
        other.RequestProgress();
      }
    }
    return;
  }
  if (next_ == store_revision_ + 1 && listing_ == registry_.caught_up.end()) {
    listing_ = registry_.caught_up.emplace(key_, this);
  }
}

void WatchFeed::Unlist() {
  if (listing_ != registry_.caught_up.end()) {
    registry_.caught_up.erase(std::exchange(listing_, registry_.caught_up.end()));
  }
}

void WatchFeed::OnEnd(const Status& status) {
  Unlist();
  upstream_.reset();
  if (status.ok() || absl::IsCancelled(status) ||
      (absl::IsUnavailable(status) && EtcdErrorOf(status) != Error::kNoLeader)) {
    return reopen_.Set(kFeedReopenPause, [this] { Open(); });
  }
  for (const ProxiedWatcher* const watcher : watchers_) {
    watcher->client->Finish(status);
  }
}

class FeedService : public ProxyService {
 public:
  explicit FeedService(MetricRegistry& metrics)
      : registry_{metrics.AddGauge("etcd_grpc_proxy_watchers_coalescing_total",
                                   "Watchers that share an upstream watcher with another."),
                  metrics.AddCounter("etcd_grpc_proxy_events_coalescing_total",
                                     "Events that were served from a shared upstream watcher.")} {}
  std::unique_ptr<ServedCall> Serve(const IncomingCall& incoming) override {
    return std::make_unique<ProxiedWatchCall>(incoming, registry_);
  }

 private:
  FeedRegistry registry_;
};

}  // namespace

std::unique_ptr<ProxyService> NewWatchService(const ProxyContext& context) {
  return std::make_unique<FeedService>(context.metrics);
}

}  // namespace mainstay::proxy
