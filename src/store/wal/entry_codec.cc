#include "store/wal/entry_codec.h"

#include <string_view>

#include "base/compress/attached_frame.h"
#include "raft/codec.h"

namespace mainstay::wal {
namespace {

void EncodeInto(const raft::Entry& entry, std::string* data) {
  data->resize(raft::EntrySize(entry));
  raft::PutEntry(data->data(), entry);
}

}  // namespace

std::string_view EntryEncoder::FrameOf(const Buffer& plain) {
  if (!compresses_ || plain.size() < kCompressedEntryBytesMin) {
    return {};
  }
  if (const std::string_view attached = compress::AttachedFrame(plain); !attached.empty()) {
    return attached;
  }
  compressed_.clear();
  if (backoff_.ShouldTry()) {
    backoff_.Record(compressor_.Compress(plain.view(), compressed_));
  }
  return compressed_;
}

RecordType EntryEncoder::Encode(const raft::Entry& entry, std::string* data) {
  const std::string_view frame = FrameOf(entry.data);
  if (frame.empty()) {
    EncodeInto(entry, data);
    return kEntry;
  }
  EncodeInto({entry.term, entry.index, entry.type, Buffer::Static(frame)}, data);
  return kCompressedEntry;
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
  MS_ASSIGN_OR_RETURN(
      entry.data, compress::DecompressAndAttach(decompressor_, entry.data.view(), kRecordBytesMax));
  return entry;
}

}  // namespace mainstay::wal
