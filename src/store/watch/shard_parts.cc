// The parts of Shard that send a revision which is too large to hold in memory, such as a range
// delete with its previous values.
//
// Each watcher reads its own events of that revision from the store, one part at a time and only as
// fast as its client accepts them. The client still receives one WatchResponse, or fragments if it
// asked for them. Nothing may come between the parts, so the watcher reserves its stream.
#include <algorithm>

#include "base/common/log.h"
#include "store/watch/shard.h"

namespace mainstay::watch {

void Shard::BeginParts(const message::History& message) {
  std::string_view min_key = message.chunk.rest.min_key;
  std::string_view max_key = message.chunk.rest.max_key;
  for (const mvcc::Event& event : message.chunk.batches.back().events) {
    min_key = std::min(min_key, event.key);
    max_key = std::max(max_key, event.key);
  }
  const int64_t revision = message.request.from;
  std::vector<Watcher*> unaffected;
  catch_up_.ForEachIn(revision, revision, [&](Watcher& watcher) {
    if (!message.keys->Covers(watcher.range)) {
      return true;
    }
    const std::string_view first = std::max<std::string_view>(watcher.range.key, min_key);
    if (first <= max_key && watcher.range.Contains(first)) {
      // Without previous values, the revision may be small enough for a shared read.
      watcher.in_parts = watcher.in_parts || watcher.prev_kv || !message.request.prev_kv;
    } else if (!watcher.in_parts) {
      unaffected.push_back(&watcher);
    }
    return true;
  });
  for (Watcher* watcher : unaffected) {
    Advance(*watcher, revision + 1);
  }
}

void Shard::SelectPart(const Watcher& watcher, message::History* job) const {
  job->stream = watcher.stream->number;
  job->watch_id = watcher.id;
  HistorySource::Request& request = job->request;
  request.to = watcher.cursor;
  request.prev_kv = watcher.prev_kv &&
                    !(watcher.starts_at_compaction && watcher.cursor == watcher.start_revision);
  request.part.bytes_max = p_.options.chunk_bytes_max;
  request.part.first_sub = watcher.next_sub;
  request.part.wanted = [range = watcher.range, no_put = watcher.no_put,
                         no_delete = watcher.no_delete](std::string_view key,
                                                        mvcc::Event::Type type) {
    return !(type == mvcc::Event::Type::kPut ? no_put : no_delete) && range.Contains(key);
  };
}

void Shard::HandlePart(message::History message) {
  Stream* const stream = Find(message.stream);
  if (stream == nullptr || !stream->watchers.contains(message.watch_id)) {
    return;
  }
  // During the read, the client may have reused the watch ID, or the stream may have become
  // blocked.
  Watcher& watcher = *stream->watchers.at(message.watch_id);
  if (!watcher.in_parts || !watcher.queued) {
    return;
  }
  std::vector<mvcc::EventBatch>& batches = message.chunk.batches;
  const LoggedBatch batch(batches.empty() ? mvcc::EventBatch() : std::move(batches.front()));
  if (!SendPart(watcher, batch, message)) {
    return MarkCompacted(watcher, std::max(watcher.cursor, p_.history.compacted_revision()));
  }
  watcher.next_sub = message.chunk.rest.first_sub;
  watcher.in_parts = watcher.next_sub != 0;
  const bool was_reserved = stream->credit.reserved();
  stream->credit.set_reserved(watcher.in_parts);
  Advance(watcher, watcher.cursor + (watcher.in_parts ? 0 : 1));
  if (was_reserved || watcher.in_parts) {
    RequeueUnsynced(*stream);
  }
}

bool Shard::SendPart(Watcher& watcher, const LoggedBatch& batch, const message::History& message) {
  const bool prev_kv = message.request.prev_kv;
  const bool is_first = watcher.next_sub == 0;
  const bool is_last = message.chunk.rest.first_sub == 0;
  std::vector<EventRef> events;
  uint64_t bytes = 0;
  for (const mvcc::Event& event : batch.events()) {
    if (prev_kv && !event.is_create && event.prev_kv.empty()) {
      return false;
    }
    events.push_back({&batch, static_cast<uint32_t>(events.size())});
    bytes += EncodedSize(event, prev_kv);
  }
  if (!is_first && (is_last ? bytes != watcher.unsent_bytes : bytes >= watcher.unsent_bytes)) {
    return false;
  }
  watcher.unsent_bytes = is_first ? message.chunk.rest.encoded_bytes : watcher.unsent_bytes - bytes;
  if (events.empty()) {
    return true;
  }
  Stream& stream = *watcher.stream;
  const ResponseHead head{.header = MakeHeader(watcher.cursor),
                          .watch_id = watcher.id,
                          .fragment = watcher.fragment && !is_last};
  if (watcher.fragment || (is_first && is_last)) {
    EventMessages messages(head, prev_kv, watcher.fragment ? stream.options.fragment_bytes : 0,
                           &encoder_, &arena_);
    messages.Build(events,
                   [&](BufferChain body, size_t count) { Post(stream, std::move(body), count); });
    encoder_.Clear();
  } else {
    BufferChain part = EncodeEvents(events, prev_kv);
    if (is_first) {
      part.Prepend(EncodeHead(head, &arena_));
    }
    Post(stream, std::move(part), events.size(), watcher.unsent_bytes);
  }
  watcher.sent_since_tick = true;
  watcher.last_event_revision = watcher.cursor;
  stream.sent_revision = std::max(stream.sent_revision, watcher.cursor);
  return true;
}

// In the middle of a message, gRPC can only reset the stream. etcd's client resumes its watches
// after a reset only if the error is an internal one. It then learns of the compaction in the usual
// way.
void Shard::AbortParts(Stream& stream) {
  MS_LOG(kWarn,
         "ended a watch stream, because a large revision was compacted while it was being sent");
  FailStream(stream, Error::kInternal);
}

}  // namespace mainstay::watch
