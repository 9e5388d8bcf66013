#include "store/watch/response.h"

#include <cstring>
#include <utility>

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/field_numbers.h"
#include "base/common/limits.h"

namespace mainstay::watch {

size_t HeadSize(const ResponseHead& head) {
  return HeaderFieldSize(head.header) +
         VarintFieldSize(field::watch_response::kWatchId, static_cast<uint64_t>(head.watch_id)) +
         VarintFieldSize(field::watch_response::kCreated, head.created) +
         VarintFieldSize(field::watch_response::kCanceled, head.canceled) +
         VarintFieldSize(field::watch_response::kCompactRevision,
                         static_cast<uint64_t>(head.compact_revision)) +
         BytesFieldSize(field::watch_response::kCancelReason, head.cancel_reason.size()) +
         VarintFieldSize(field::watch_response::kFragment, head.fragment);
}

Buffer EncodeHead(const ResponseHead& head, BufferArena* arena) {
  const size_t size = HeadSize(head);
  char* const start = arena->Reserve(size);
  char* at = PutHeaderField(start, head.header);
  at = PutVarintField(at, field::watch_response::kWatchId, static_cast<uint64_t>(head.watch_id));
  at = PutVarintField(at, field::watch_response::kCreated, head.created);
  at = PutVarintField(at, field::watch_response::kCanceled, head.canceled);
  at = PutVarintField(at, field::watch_response::kCompactRevision,
                      static_cast<uint64_t>(head.compact_revision));
  at = PutBytesField(at, field::watch_response::kCancelReason, head.cancel_reason);
  at = PutVarintField(at, field::watch_response::kFragment, head.fragment);
  MS_CHECK_EQ(static_cast<size_t>(at - start), size);
  return arena->Commit(size);
}

namespace {

size_t BodySize(const mvcc::Event& event, bool prev) {
  return VarintFieldSize(field::event::kType, static_cast<uint64_t>(event.type)) +
         BytesFieldSize(field::event::kKv, event.kv.size()) +
         (prev ? BytesFieldSize(field::event::kPrevKv, event.prev_kv.size()) : 0);
}

bool HasPrev(const mvcc::Event& event, bool wanted) {
  return wanted && !event.prev_kv.empty();
}

}  // namespace

size_t EncodedSize(const mvcc::Event& event, bool with_prev_kv) {
  return BytesFieldSize(field::watch_response::kEvents,
                        BodySize(event, HasPrev(event, with_prev_kv)));
}

BufferChain EncodeEvents(std::span<const EventRef> events, bool with_prev_kv) {
  // Describes a large key-value that is referenced instead of being copied into the output buffer.
  // In the encoded result, `record` is inserted at byte `offset` of that buffer.
  struct Reference {
    size_t offset;
    const Buffer* record;
  };
  std::vector<Reference> references;
  const auto copied = [](const Buffer& record) { return record.size() < kReferenceBytesMin; };
  size_t size = 0;
  for (const EventRef& ref : events) {
    const bool prev = HasPrev(*ref, with_prev_kv && !ref.omit_prev_kv);
    size += EncodedSize(*ref, prev) - (copied((*ref).kv) ? 0 : (*ref).kv.size());
    if (prev && !copied((*ref).prev_kv)) {
      size -= (*ref).prev_kv.size();
    }
  }
  MutableBuffer block(size);
  char* at = block.data();
  const auto put = [&](uint32_t field, const Buffer& record) {
    at = PutBytesHead(at, field, record.size());
    if (copied(record)) {
      std::memcpy(at, record.data(), record.size());
      at += record.size();
    } else {
      references.push_back({static_cast<size_t>(at - block.data()), &record});
    }
  };
  for (const EventRef& ref : events) {
    const mvcc::Event& event = *ref;
    const bool prev = HasPrev(event, with_prev_kv && !ref.omit_prev_kv);
    at = PutBytesHead(at, field::watch_response::kEvents, BodySize(event, prev));
    at = PutVarintField(at, field::event::kType, static_cast<uint64_t>(event.type));
    put(field::event::kKv, event.kv);
    if (prev) {
      put(field::event::kPrevKv, event.prev_kv);
    }
  }
  MS_CHECK_EQ(static_cast<size_t>(at - block.data()), size);
  const Buffer bytes = std::move(block).Finish(size);
  BufferChain out;
  size_t from = 0;
  for (const Reference& reference : references) {
    out.Append(bytes.Slice(from, reference.offset - from));
    out.Append(*reference.record);
    from = reference.offset;
  }
  out.Append(bytes.Slice(from, size - from));
  return out;
}

const BufferChain& EventEncoder::Encode(const std::vector<EventRef>& events, bool with_prev_kv) {
  for (const CachedEncoding& cached : cache_) {
    if (cached.with_prev_kv == with_prev_kv && cached.events == events) {
      return cached.bytes;
    }
  }
  CachedEncoding& cached = cache_[next_];
  next_ = (next_ + 1) % cache_.size();
  cached.events = events;
  cached.with_prev_kv = with_prev_kv;
  cached.bytes = EncodeEvents(events, with_prev_kv);
  return cached.bytes;
}

void EventEncoder::Clear() {
  for (CachedEncoding& cached : cache_) {
    cached.events.clear();
    cached.bytes.clear();
  }
}

size_t EventMessages::FragmentLength(std::span<const EventRef> rest) const {
  ResponseHead head = head_;
  head.fragment = true;
  size_t size = HeadSize(head);
  size_t count = 0;
  while (count < rest.size()) {
    size += EncodedSize(*rest[count], with_prev_kv_ && !rest[count].omit_prev_kv);
    if (count > 0 && size >= fragment_bytes_) {
      break;
    }
    ++count;
  }
  return count;
}

BufferChain EventMessages::WithHead(BufferChain events) const {
  BufferChain out(EncodeHead(head_, arena_));
  out.Append(std::move(events));
  return out;
}

}  // namespace mainstay::watch
