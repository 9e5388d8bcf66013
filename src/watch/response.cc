#include "watch/response.h"

#include <cstring>
#include <utility>

#include "common/check.h"
#include "common/coding.h"
#include "common/limits.h"

namespace mainstay::watch {
namespace {

constexpr uint32_t kHeader = 1;
constexpr uint32_t kWatchId = 2;
constexpr uint32_t kCreated = 3;
constexpr uint32_t kCanceled = 4;
constexpr uint32_t kCompactRevision = 5;
constexpr uint32_t kCancelReason = 6;
constexpr uint32_t kFragment = 7;
constexpr uint32_t kEventsField = 11;
// Of an event.
constexpr uint32_t kTypeField = 1;
constexpr uint32_t kKvField = 2;
constexpr uint32_t kPrevKvField = 3;

size_t HeaderSize(const Header& h) {
  return VarintFieldSize(1, h.cluster_id) + VarintFieldSize(2, h.member_id) +
         VarintFieldSize(3, static_cast<uint64_t>(h.revision)) + VarintFieldSize(4, h.raft_term);
}

}  // namespace

size_t HeadSize(const ResponseHead& head) {
  const size_t header = HeaderSize(head.header);
  return 1 + VarintSize(header) + header +
         VarintFieldSize(kWatchId, static_cast<uint64_t>(head.watch_id)) +
         VarintFieldSize(kCreated, head.created) + VarintFieldSize(kCanceled, head.canceled) +
         VarintFieldSize(kCompactRevision, static_cast<uint64_t>(head.compact_revision)) +
         BytesFieldSize(kCancelReason, head.cancel_reason.size()) +
         VarintFieldSize(kFragment, head.fragment);
}

Buffer EncodeHead(const ResponseHead& head, BufferArena* arena) {
  const size_t size = HeadSize(head);
  char* const start = arena->Reserve(size);
  char* at = PutBytesHead(start, kHeader, HeaderSize(head.header));
  at = PutVarintField(at, 1, head.header.cluster_id);
  at = PutVarintField(at, 2, head.header.member_id);
  at = PutVarintField(at, 3, static_cast<uint64_t>(head.header.revision));
  at = PutVarintField(at, 4, head.header.raft_term);
  at = PutVarintField(at, kWatchId, static_cast<uint64_t>(head.watch_id));
  at = PutVarintField(at, kCreated, head.created);
  at = PutVarintField(at, kCanceled, head.canceled);
  at = PutVarintField(at, kCompactRevision, static_cast<uint64_t>(head.compact_revision));
  at = PutBytesField(at, kCancelReason, head.cancel_reason);
  at = PutVarintField(at, kFragment, head.fragment);
  MS_CHECK_EQ(static_cast<size_t>(at - start), size);
  return arena->Commit(size);
}

namespace {

size_t BodySize(const mvcc::Event& event, bool prev) {
  return VarintFieldSize(kTypeField, static_cast<uint64_t>(event.type)) +
         BytesFieldSize(kKvField, event.kv.size()) +
         (prev ? BytesFieldSize(kPrevKvField, event.prev_kv.size()) : 0);
}

bool HasPrev(const mvcc::Event& event, bool wanted) {
  return wanted && !event.prev_kv.empty();
}

}  // namespace

size_t EncodedSize(const mvcc::Event& event, bool with_prev_kv) {
  return BytesFieldSize(kEventsField, BodySize(event, HasPrev(event, with_prev_kv)));
}

BufferChain EncodeEvents(std::span<const EventRef> events, bool with_prev_kv) {
  // A record that stands in the chain itself, behind so many bytes of the block.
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
    at = PutBytesHead(at, kEventsField, BodySize(event, prev));
    at = PutVarintField(at, kTypeField, static_cast<uint64_t>(event.type));
    put(kKvField, event.kv);
    if (prev) {
      put(kPrevKvField, event.prev_kv);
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
  for (const Run& run : runs_) {
    if (run.with_prev_kv == with_prev_kv && run.events == events) {
      return run.bytes;
    }
  }
  Run& run = runs_[next_];
  next_ = (next_ + 1) % runs_.size();
  run.events = events;
  run.with_prev_kv = with_prev_kv;
  run.bytes = EncodeEvents(events, with_prev_kv);
  return run.bytes;
}

void EventEncoder::Forget() {
  for (Run& run : runs_) {
    run.events.clear();
    run.bytes.clear();
  }
}

size_t EventMessages::PieceLength(std::span<const EventRef> rest) const {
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
