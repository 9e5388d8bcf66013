#include "store/wal/entry_codec.h"

#include "raft/codec.h"

namespace mainstay::wal {
namespace {

void EncodeInto(const raft::Entry& entry, std::string* data) {
  data->resize(raft::EntrySize(entry));
  raft::PutEntry(data->data(), entry);
}

}  // namespace

RecordType EntryEncoder::Encode(const raft::Entry& entry, std::string* data) {
  compressed_.clear();
  if (compresses_ && entry.data.size() >= kCompressedEntryBytesMin && backoff_.ShouldTry() &&
      backoff_.Record(compressor_.Compress(entry.data.view(), compressed_))) {
    raft::Entry stored = entry;
    stored.data = Buffer::Static(compressed_);
    EncodeInto(stored, data);
    return kCompressedEntry;
  }
  EncodeInto(entry, data);
  return kEntry;
}

StatusOr<raft::EntryId> DecodeEntryId(const FrameView& frame) {
  MS_ASSIGN_OR_RETURN(const raft::Entry entry, raft::DecodeEntry(Buffer::Static(frame.data)));
  return entry.id();
}

StatusOr<raft::Entry> EntryDecoder::Decode(const FrameView& frame) {
  if (frame.type == kEntry) {
    return raft::DecodeEntry(Buffer::Copy(frame.data));
  }
  MS_ASSIGN_OR_RETURN(raft::Entry entry, raft::DecodeEntry(Buffer::Static(frame.data)));
  const Buffer stored = entry.data;
  MS_ASSIGN_OR_RETURN(const size_t size, compress::PlainBytes(stored.view(), kRecordBytesMax));
  BufferOwner* const plain = BufferOwner::Allocate(size);
  entry.data = Buffer::Adopt(plain, {plain->data(), size});
  MS_RETURN_IF_ERROR(decompressor_.DecompressInto(stored.view(), {plain->data(), size}));
  return entry;
}

}  // namespace mainstay::wal
