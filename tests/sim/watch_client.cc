// A simulated client that lists some keys, watches them from the revision of the list, and resumes
// when its stream breaks. It compares every watch response with the History.
//
// Events must arrive in order, exactly once, and in whole revisions. Neither a progress notification
// nor the header of a response with events may skip an event. A watch may be canceled as compacted only if its revision was compacted.
#include <memory>
#include <vector>

#include "fmt/format.h"

#include "tests/sim/client.h"
#include "tests/sim/requests.h"
#include "tests/sim/watch_stream.h"

namespace mainstay::sim {
namespace {

struct Target {
  std::string_view key, end;
};
constexpr Target kTargets[] = {
    {"/registry/pods/", "/registry/pods0"},
    {"/kv/", "/kv0"},
    {"/kv/03", ""},
    {std::string_view("\0", 1), std::string_view("\0", 1)},
};
constexpr Span kStallMax = std::chrono::seconds(3);
constexpr Span kRelistMax = std::chrono::seconds(10);

class WatchClient : public Client {
 public:
  using Client::Client;
  std::string_view name() const override { return "watch"; }

  // Checks that every watch has received all of its events, now that the writers have stopped.
  void CheckSettled() override {
    for (const Watch& watch : watches_) {
      if (!watch.listed && c_.world.now() - watch.lost_at < kRelistMax) {
        continue;
      }
      if (!watch.listed) {
        c_.world.Violation("a watching client still cannot list at the end of the run");
      } else if (const int64_t missing = NextChange(watch, watch.next);
                 missing <= c_.history.revision()) {
        c_.world.Violation(
            fmt::format("a watch of '{}' lacks revision {} although the cluster is idle: it "
                        "has all events before {}",
                        watch.target.key, missing, watch.next));
      }
    }
  }

 protected:
  struct Watch {
    Target target;
    bool prev_kv = false;
    bool no_put = false;
    bool no_delete = false;
    bool progress = false;
    bool fragment = false;
    bool resumes_after_header = false;  // Otherwise the watch resumes after its last event.
    etcdserverpb::WatchResponse parts;  // The fragments received so far of the current response.
    bool listed = false;
    MonoTime lost_at{0};  // The time at which the watch was canceled as compacted.
    int64_t next = 0;     // All events before this revision have been received.
  };

  void Next() override {
    if (watches_.empty()) {
      Choose();
    }
    for (Watch& watch : watches_) {
      if (!watch.listed) {
        return List(watch);
      }
    }
    if (stream_ == nullptr) {
      return Open();
    }
    const uint64_t dice = c_.world.random().Below(100);
    if (dice < 60) {
      stream_->RequestProgress();
      ReadRevision();
    } else if (c_.load.steady()) {
      // All faults have ended. Do not stall or close the stream any more, so that the watches can
      // catch up.
      return Done();
    } else if (dice < 65) {
      stream_->StopReading(c_.world.Between(Span(0), kStallMax));
    } else if (dice < 75) {
      stream_ = nullptr;
      return Failed();
    }
    Done();
  }

 private:
  // Reports a revision read on any member, as the handler of an API server's read would.
  void ReadRevision() {
    const int at = AnyNode();
    if (member::Server* server =
            c_.client_network.Serving(at, c_.client_network.node(at).incarnation())) {
      server->OnRevisionRead(
          0, {watch::TopicOf(0, watches_[0].target.key), server->store().revision()});
    }
  }

  void Choose() {
    const uint64_t count = 1 + c_.world.random().Below(3);
    for (uint64_t i = 0; i < count; ++i) {
      Watch watch;
      watch.target = kTargets[c_.world.random().Below(std::size(kTargets))];
      watch.prev_kv = c_.world.Chance(50);
      watch.no_put = c_.world.Chance(10);
      watch.no_delete = c_.world.Chance(10);
      watch.progress = c_.world.Chance(50);
      watch.fragment = c_.world.Chance(50);
      watch.resumes_after_header = i % 2 == 0;
      watches_.push_back(watch);
    }
  }

  void List(Watch& watch) {
    const bool serializable = c_.world.Chance(50);
    const std::string request = RangeBytes(
        {.key = watch.target.key, .end = watch.target.end, .serializable = serializable});
    c_.client_network.Range(node(), request, kClientTimeout,
                            [this, &watch](const Response& response) {
                              if (!response.ok()) {
                                return Failed();
                              }
                              if (c_.checker.CheckKnown("a list", response)) {
                                c_.checker.CheckRange(watch.target.key, watch.target.end,
                                                      response.revision, 0, response);
                              }
                              watch.listed = true;
                              watch.next = response.revision + 1;
                              Done();
                            });
  }

  void Open() {
    stream_ = WatchStream::Open(
        c_.world, c_.client_network, c_.client_network.node(node()), c_.fragment_bytes,
        {.message = [this](const etcdserverpb::WatchResponse& m) { OnMessage(m); },
         .broken =
             [this] {
               // Destroy the stream in a separate event, outside its own callback.
               c_.world.After(Span(0), [this] { stream_ = nullptr; });
             }});
    if (stream_ == nullptr) {
      return Failed();
    }
    created_ = 0;
    for (Watch& watch : watches_) {
      // Drop the fragments of an incomplete response from the old stream.
      watch.parts.Clear();
      // Sometimes restart the watch at exactly the compacted revision, which is the oldest revision
      // that can still be watched.
      if (c_.world.Chance(20) && c_.history.compacted() > 1) {
        watch.next = std::min(watch.next, c_.history.compacted());
      }
      stream_->Create({.key = std::string(watch.target.key),
                       .range_end = std::string(watch.target.end),
                       .start_revision = watch.next,
                       .progress_notify = watch.progress,
                       .no_put = watch.no_put,
                       .no_delete = watch.no_delete,
                       .prev_kv = watch.prev_kv,
                       .fragment = watch.fragment});
    }
    if (c_.world.Chance(50)) {
      // Request progress while the new watches may still be catching up.
      stream_->RequestProgress();
    }
    Done();
  }

  void OnMessage(const etcdserverpb::WatchResponse& message) {
    if (message.created()) {
      if (message.canceled() || message.watch_id() != created_) {
        c_.world.Violation(fmt::format("watch {} got a create response with ID {}: {}", created_,
                                       message.watch_id(), message.cancel_reason()));
      }
      ++created_;
      return;
    }
    if (message.watch_id() == -1) {
      for (Watch& watch : watches_) {
        OnProgress(watch, message.header().revision());
      }
      return;
    }
    if (message.watch_id() < 0 || message.watch_id() >= created_) {
      return c_.world.Violation(
          fmt::format("a message for watch {}, which does not exist", message.watch_id()));
    }
    Watch& watch = watches_[static_cast<size_t>(message.watch_id())];
    if (message.canceled()) {
      OnCanceled(watch, message);
    } else if (message.events().empty()) {
      if (!watch.progress || watch.parts.events_size() > 0) {
        return c_.world.Violation(
            "a watch gets a progress notification that it did not ask for, or between fragments");
      }
      OnProgress(watch, message.header().revision());
    } else if (message.fragment() || watch.parts.events_size() > 0) {
      if (!watch.fragment) {
        return c_.world.Violation("a watch gets fragments that it did not ask for");
      }
      watch.parts.MergeFrom(message);
      if (!message.fragment()) {
        OnEvents(watch, watch.parts);
        watch.parts.Clear();
      }
    } else {
      OnEvents(watch, message);
    }
  }

  void OnCanceled(Watch& watch, const etcdserverpb::WatchResponse& message) {
    // Compute the oldest revision that the watch needs. With prev_kv, the watch also needs revision
    // `watch.next` - 1 for the previous values.
    const int64_t needed = watch.next - (watch.prev_kv ? 1 : 0);
    if (message.compact_revision() == 0 || message.compact_revision() > c_.history.compacted() ||
        needed >= message.compact_revision()) {
      return c_.world.Violation(
          fmt::format("a watch that needs revision {} was canceled as compacted at {}: {}",
                      watch.next, message.compact_revision(), message.cancel_reason()));
    }
    watch.listed = false;
    watch.lost_at = c_.world.now();
    c_.world.After(Span(0), [this] { stream_ = nullptr; });
  }

  void OnProgress(Watch& watch, int64_t revision) {
    if (!watch.listed) {
      return;
    }
    if (revision > c_.history.revision()) {
      return c_.world.Violation(
          fmt::format("progress to revision {}, which is not committed", revision));
    }
    if (const int64_t missing = NextChange(watch, watch.next); missing <= revision) {
      return c_.world.Violation(
          fmt::format("progress to revision {} on a watch of '{}' that has not received {}",
                      revision, watch.target.key, missing));
    }
    watch.next = std::max(watch.next, revision + 1);
  }

  void OnEvents(Watch& watch, const etcdserverpb::WatchResponse& message) {
    int at = 0;
    while (at < message.events_size() && !c_.world.failed()) {
      const int64_t revision = message.events(at).kv().mod_revision();
      const int64_t expected = NextChange(watch, watch.next);
      if (revision != expected) {
        return c_.world.Violation(
            fmt::format("a watch of '{}' that is complete before {} gets revision {}, expected {}",
                        watch.target.key, watch.next, revision, expected));
      }
      for (const Change& change : c_.history.commit(revision).changes) {
        if (Wants(watch, change) &&
            (at == message.events_size() || !Same(watch, message.events(at++), change, revision))) {
          return c_.world.Violation(fmt::format(
              "a watch of '{}' gets the wrong events for revision {}", watch.target.key, revision));
        }
      }
      watch.next = revision + 1;
    }
    if (watch.resumes_after_header) {
      OnProgress(watch, message.header().revision());
    }
  }

  bool Same(const Watch& watch,
            const mvccpb::Event& event,
            const Change& change,
            int64_t revision) const {
    const mvccpb::KeyValue& kv = event.kv();
    if (kv.key() != change.key || kv.mod_revision() != revision ||
        (event.type() == mvccpb::Event::DELETE) != change.tombstone) {
      return false;
    }
    if (!change.tombstone &&
        (kv.value() != change.value || kv.version() != change.version ||
         kv.create_revision() != change.create || kv.lease() != change.lease)) {
      return false;
    }
    if (!watch.prev_kv) {
      return !event.has_prev_kv();
    }
    const History::Version before = c_.history.Find(change.key, revision - 1);
    // An event may lack prev_kv only if the key did not exist before, or if the previous value has
    // been compacted.
    return event.has_prev_kv()
               ? before.live() && event.prev_kv().mod_revision() == before.revision &&
                     event.prev_kv().value() == before.change->value
               : !before.live() || revision <= c_.history.compacted();
  }

  static bool Wants(const Watch& watch, const Change& change) {
    return !(change.tombstone ? watch.no_delete : watch.no_put) &&
           InRange(change.key, watch.target.key, watch.target.end);
  }
  // Returns the first revision at or after `from` that has an event for `watch`. If there is none,
  // returns a revision beyond the newest.
  int64_t NextChange(const Watch& watch, int64_t from) const {
    for (; from <= c_.history.revision(); ++from) {
      for (const Change& change : c_.history.commit(from).changes) {
        if (Wants(watch, change)) {
          return from;
        }
      }
    }
    return from;
  }

  std::vector<Watch> watches_;  // Indexed by watch ID.
  std::unique_ptr<WatchStream> stream_;
  int64_t created_ = 0;
};

}  // namespace

std::unique_ptr<Client> NewWatchClient(ClientContext context, Span pause_max) {
  return std::make_unique<WatchClient>(context, pause_max);
}

}  // namespace mainstay::sim
