#include "raft/codec.h"

#include <cstring>
#include <limits>
#include <utility>

#include "base/common/coding.h"
#include "base/common/field_numbers.h"
#include "base/common/limits.h"
#include "raft/conf_change.h"

namespace mainstay::raft {
namespace {

// Appends a varint field even if its value is zero. An element of a repeated field would be lost
// otherwise. For the other fields, this only mirrors etcd 3.7, so that tests can compare the bytes
// with those of etcd's files.
void AppendAlways(std::string* to, uint32_t field, uint64_t v) {
  AppendVarint(to, WireTag(field, WireType::kVarint));
  AppendVarint(to, v);
}

void AppendData(std::string* to, uint32_t field, std::string_view bytes) {
  if (!bytes.empty()) {
    AppendBytesField(to, field, bytes);
  }
}

void AppendHead(std::string* to, uint32_t field, size_t length) {
  AppendVarint(to, WireTag(field, WireType::kBytes));
  AppendVarint(to, length);
}

void AppendIds(std::string* to, uint32_t field, const std::vector<MemberId>& ids) {
  for (MemberId id : ids) {
    AppendAlways(to, field, id.value());
  }
}

size_t EntryHeadSize(const Entry& entry) {
  return VarintFieldSize(field::entry::kType, static_cast<uint64_t>(entry.type)) +
         VarintFieldSize(field::entry::kTerm, entry.term.value()) +
         VarintFieldSize(field::entry::kIndex, entry.index.value());
}

char* PutEntryHead(char* to, const Entry& entry) {
  to = PutVarintField(to, field::entry::kType, static_cast<uint64_t>(entry.type));
  to = PutVarintField(to, field::entry::kTerm, entry.term.value());
  return PutVarintField(to, field::entry::kIndex, entry.index.value());
}

// Builds a BufferChain. Small fields accumulate in a string, and large payloads are added by
// reference.
class ChainWriter {
 public:
  std::string* text() { return &text_; }
  void Payload(const Buffer& bytes) {
    // Copying a small payload is cheaper than adding two more buffers to the chain.
    if (bytes.size() < kReferenceBytesMin) {
      text_.append(bytes.view());
      return;
    }
    Flush();
    chain_.Append(bytes);
  }
  BufferChain Finish() {
    Flush();
    return std::move(chain_);
  }

 private:
  void Flush() {
    if (!text_.empty()) {
      chain_.Append(Buffer::Copy(text_));
      text_.clear();
    }
  }
  std::string text_;
  BufferChain chain_;
};

void WriteEntry(ChainWriter* out, const Entry& entry) {
  // An entry has four fields, each with a tag of one byte and a varint.
  char head[4 * (kVarintMax + 1)];
  out->text()->append(head, static_cast<size_t>(PutEntryHead(head, entry) - head));
  if (!entry.data.empty()) {
    AppendHead(out->text(), field::entry::kData, entry.data.size());
    out->Payload(entry.data);
  }
}

std::string MetaBytes(const SnapshotMeta& meta) {
  std::string bytes;
  AppendSnapshotMeta(&bytes, meta);
  return bytes;
}

void WriteSnapshot(ChainWriter* out, const Snapshot& snapshot, const std::string& meta) {
  if (!snapshot.data.empty()) {
    AppendHead(out->text(), field::snapshot::kData, snapshot.data.size());
    out->Payload(snapshot.data);
  }
  AppendBytesField(out->text(), field::snapshot::kMetadata, meta);
}

void WriteMessage(ChainWriter* out, const Message& message) {
  std::string* text = out->text();
  AppendVarintField(text, field::message::kType, static_cast<uint64_t>(message.type));
  AppendVarintField(text, field::message::kTo, message.to.value());
  AppendVarintField(text, field::message::kFrom, message.from.value());
  AppendVarintField(text, field::message::kTerm, message.term.value());
  AppendVarintField(text, field::message::kLogTerm, message.log_term.value());
  AppendVarintField(text, field::message::kIndex, message.index.value());
  for (const Entry& entry : message.entries) {
    AppendHead(text, field::message::kEntries, EntrySize(entry));
    WriteEntry(out, entry);
  }
  AppendVarintField(text, field::message::kCommit, message.commit.value());
  if (message.snapshot) {
    const std::string meta = MetaBytes(message.snapshot->meta);
    AppendHead(text, field::message::kSnapshot,
               BytesFieldSize(field::snapshot::kData, message.snapshot->data.size()) +
                   VarintSize(BytesTag(field::snapshot::kMetadata)) + VarintSize(meta.size()) +
                   meta.size());
    WriteSnapshot(out, *message.snapshot, meta);
  }
  AppendVarintField(text, field::message::kReject, message.reject ? 1 : 0);
  AppendVarintField(text, field::message::kRejectHint, message.reject_hint.value());
  AppendData(text, field::message::kContext, message.context.view());
  // Only Mainstay has the remaining fields, which Message in types.h describes. etcd skips them.
  AppendVarintField(text, field::message::kDirectory, message.directory.id);
  AppendVarintField(text, field::message::kStanding,
                    static_cast<uint64_t>(message.directory.standing));
  AppendVarintField(text, field::message::kToDirectory, message.to_directory);
  // etcd's ConfState has no field for the places, so they travel beside the snapshot.
  if (message.snapshot && message.snapshot->meta.conf_state.places != Places()) {
    AppendData(text, field::message::kPlaces,
               PlacesToJson(message.snapshot->meta.conf_state.places));
  }
  AppendVarintField(text, field::message::kAsOf, message.directory.as_of.value());
  AppendVarintField(text, field::message::kCheckedAt, message.checked_at.value());
  AppendData(text, field::message::kExtension, message.extension.view());
  AppendVarintField(text, field::message::kChannel, message.channel);
  if (!message.payload.empty()) {
    AppendHead(text, field::message::kPayload, message.payload.size());
    out->Payload(message.payload);
  }
}

// ---- Decoding

Status Malformed(std::string_view what) {
  return DataLoss(std::string("raftpb: malformed ").append(what));
}

// Converts `number` to an enum, and returns false if `number` is not in [0, max]. Call this
// function only after reading the whole message. In protobuf, a later occurrence of a field
// overrides an earlier one, so only the last value must be valid.
template <class Enum>
bool ToEnum(int32_t number, Enum max, Enum* out) {
  *out = static_cast<Enum>(number);
  return number >= 0 && number <= static_cast<int32_t>(max);
}

bool ReadIds(const WireReader& r, std::vector<MemberId>* out) {
  return ForEachVarint(r, [out](uint64_t id) {
    out->emplace_back(id);
    return out->size() <= kDecodedMembersMax;
  });
}

bool ReadEntry(const Buffer& bytes, Entry* out) {
  int32_t type = 0;
  WireReader r(bytes.view());
  while (r.Next()) {
    switch (r.tag()) {
      case VarintTag(field::entry::kType):
        type = r.i32();
        break;
      case VarintTag(field::entry::kTerm):
        out->term = Term(r.varint());
        break;
      case VarintTag(field::entry::kIndex):
        out->index = Index(r.varint());
        break;
      case BytesTag(field::entry::kData):
        out->data = bytes.Within(r.bytes());
        break;
      default:
        break;
    }
  }
  return r.ok() && ToEnum(type, EntryType::kConfChangeV2, &out->type);
}

bool ReadConfState(std::string_view bytes, ConfState* out) {
  WireReader r(bytes);
  bool ok = true;
  while (ok && r.Next()) {
    // Switch on the field and not on the tag, because a list may be packed or unpacked.
    switch (r.field()) {
      case field::conf_state::kVoters:
        ok = ReadIds(r, &out->voters);
        break;
      case field::conf_state::kLearners:
        ok = ReadIds(r, &out->learners);
        break;
      case field::conf_state::kVotersOutgoing:
        // Any outgoing voter marks a joint configuration, which Core does not support. Skipping the
        // field would make Core count a majority of only one of the two sets of voters.
        ok = ForEachVarint(r, [](uint64_t) { return false; });
        break;
      default:
        break;
    }
  }
  return ok && r.ok();
}

bool ReadMeta(std::string_view bytes, SnapshotMeta* out) {
  WireReader r(bytes);
  bool ok = true;
  while (ok && r.Next()) {
    switch (r.tag()) {
      case BytesTag(field::snapshot_meta::kConfState):
        ok = ReadConfState(r.bytes(), &out->conf_state);
        break;
      case VarintTag(field::snapshot_meta::kIndex):
        out->index = Index(r.varint());
        break;
      case VarintTag(field::snapshot_meta::kTerm):
        out->term = Term(r.varint());
        break;
      default:
        break;
    }
  }
  return ok && r.ok();
}

bool ReadSnapshot(const Buffer& bytes, Snapshot* out) {
  WireReader r(bytes.view());
  bool ok = true;
  while (ok && r.Next()) {
    switch (r.tag()) {
      case BytesTag(field::snapshot::kData):
        out->data = bytes.Within(r.bytes());
        break;
      case BytesTag(field::snapshot::kMetadata):
        ok = ReadMeta(r.bytes(), &out->meta);
        break;
      default:
        break;
    }
  }
  return ok && r.ok();
}

// Reads the current field of `r` if it is one that only Mainstay has. Returns false if it is
// invalid. An unknown field is skipped, so that a later version can add fields.
bool ReadOwnField(const Buffer& bytes, const WireReader& r, Message* out) {
  switch (r.tag()) {
    case VarintTag(field::message::kDirectory):
      out->directory.id = r.varint();
      return true;
    case VarintTag(field::message::kStanding):
      return ToEnum(r.i32(), Standing::kPlaced, &out->directory.standing);
    case VarintTag(field::message::kToDirectory):
      out->to_directory = r.varint();
      return true;
    case VarintTag(field::message::kAsOf):
      out->directory.as_of = Index(r.varint());
      return true;
    case VarintTag(field::message::kCheckedAt):
      out->checked_at = Index(r.varint());
      return true;
    case BytesTag(field::message::kExtension):
      out->extension = bytes.Within(r.bytes());
      return true;
    case VarintTag(field::message::kChannel):
      out->channel = static_cast<uint8_t>(r.varint());
      return true;
    case BytesTag(field::message::kPayload):
      out->payload = bytes.Within(r.bytes());
      return true;
    case BytesTag(field::message::kPlaces):
      // The places belong to the snapshot, whose field precedes them. Skipping invalid places would
      // install a configuration in which any directory counts.
      if (std::optional<Places> places = PlacesFromJson(r.bytes()); places && out->snapshot) {
        out->snapshot->meta.conf_state.places = *std::move(places);
        return true;
      }
      return false;
    default:
      return true;
  }
}

bool ReadMessage(const Buffer& bytes, Message* out) {
  int32_t type = 0;
  WireReader r(bytes.view());
  bool ok = true;
  while (ok && r.Next()) {
    switch (r.tag()) {
      case VarintTag(field::message::kType):
        type = r.i32();
        break;
      case VarintTag(field::message::kTo):
        out->to = MemberId(r.varint());
        break;
      case VarintTag(field::message::kFrom):
        out->from = MemberId(r.varint());
        break;
      case VarintTag(field::message::kTerm):
        out->term = Term(r.varint());
        break;
      case VarintTag(field::message::kLogTerm):
        out->log_term = Term(r.varint());
        break;
      case VarintTag(field::message::kIndex):
        out->index = Index(r.varint());
        break;
      case BytesTag(field::message::kEntries):
        ok = out->entries.size() < kDecodedEntriesMax &&
             ReadEntry(bytes.Within(r.bytes()), &out->entries.emplace_back());
        break;
      case VarintTag(field::message::kCommit):
        out->commit = Index(r.varint());
        break;
      case BytesTag(field::message::kSnapshot):
        // In protobuf, a nested message that occurs twice is merged and not replaced.
        ok = ReadSnapshot(bytes.Within(r.bytes()),
                          out->snapshot ? &*out->snapshot : &out->snapshot.emplace());
        break;
      case VarintTag(field::message::kReject):
        out->reject = r.varint() != 0;
        break;
      case VarintTag(field::message::kRejectHint):
        out->reject_hint = Index(r.varint());
        break;
      case BytesTag(field::message::kContext):
        out->context = bytes.Within(r.bytes());
        break;
      default:
        ok = ReadOwnField(bytes, r, out);
        break;
    }
  }
  // Reject the message types between kPreVoteResp and kForgetLeader. etcd uses them only within one
  // member, and never sends them to a peer. MessageType has no values for them.
  return ok && r.ok() && ToEnum(type, MessageType::kForgetLeader, &out->type) &&
         (out->type <= MessageType::kPreVoteResp || out->type == MessageType::kForgetLeader);
}

}  // namespace

size_t EntrySize(const Entry& entry) {
  return EntryHeadSize(entry) + BytesFieldSize(field::entry::kData, entry.data.size());
}

char* PutEntry(char* to, const Entry& entry) {
  return PutBytesField(PutEntryHead(to, entry), field::entry::kData, entry.data.view());
}

void AppendEntry(std::string* to, const Entry& entry) {
  const size_t before = to->size();
  to->resize(before + EntrySize(entry));
  PutEntry(to->data() + before, entry);
}

void AppendHardState(std::string* to, const HardState& state) {
  AppendAlways(to, field::hard_state::kTerm, state.term.value());
  AppendAlways(to, field::hard_state::kVote, state.vote.value());
  AppendAlways(to, field::hard_state::kCommit, state.commit.value());
}

void AppendConfState(std::string* to, const ConfState& state) {
  AppendIds(to, field::conf_state::kVoters, state.voters);
  AppendIds(to, field::conf_state::kLearners, state.learners);
}

void AppendConfChange(std::string* to, const ConfChange& change) {
  AppendVarintField(to, field::conf_change::kId, change.id);
  AppendAlways(to, field::conf_change::kType, static_cast<uint64_t>(change.type));
  AppendAlways(to, field::conf_change::kNodeId, change.node_id.value());
  AppendData(to, field::conf_change::kContext, change.context.view());
}

void AppendSnapshotMeta(std::string* to, const SnapshotMeta& meta) {
  std::string conf_state;
  AppendConfState(&conf_state, meta.conf_state);
  AppendBytesField(to, field::snapshot_meta::kConfState, conf_state);
  AppendVarintField(to, field::snapshot_meta::kIndex, meta.index.value());
  AppendVarintField(to, field::snapshot_meta::kTerm, meta.term.value());
}

void AppendSnapshot(std::string* to, const Snapshot& snapshot) {
  ChainWriter out;
  WriteSnapshot(&out, snapshot, MetaBytes(snapshot.meta));
  to->append(out.Finish().ToString());
}

void AppendMessage(std::string* to, const Message& message) {
  to->append(EncodeMessage(message).ToString());
}

Buffer EncodeEntry(const Entry& entry) {
  MutableBuffer out(EntrySize(entry));
  const size_t size = static_cast<size_t>(PutEntry(out.data(), entry) - out.data());
  return std::move(out).Finish(size);
}

Buffer EncodeConfChange(const ConfChange& change) {
  std::string bytes;
  AppendConfChange(&bytes, change);
  return Buffer::Copy(bytes);
}

BufferChain EncodeMessage(const Message& message) {
  ChainWriter out;
  WriteMessage(&out, message);
  return out.Finish();
}

StatusOr<Entry> DecodeEntry(const Buffer& bytes) {
  Entry entry;
  if (!ReadEntry(bytes, &entry)) {
    return Malformed("Entry");
  }
  return entry;
}

StatusOr<HardState> DecodeHardState(std::string_view bytes) {
  HardState state;
  WireReader r(bytes);
  while (r.Next()) {
    switch (r.tag()) {
      case VarintTag(field::hard_state::kTerm):
        state.term = Term(r.varint());
        break;
      case VarintTag(field::hard_state::kVote):
        state.vote = MemberId(r.varint());
        break;
      case VarintTag(field::hard_state::kCommit):
        state.commit = Index(r.varint());
        break;
      default:
        break;
    }
  }
  if (!r.ok()) {
    return Malformed("HardState");
  }
  return state;
}

StatusOr<ConfState> DecodeConfState(std::string_view bytes) {
  ConfState state;
  if (!ReadConfState(bytes, &state)) {
    return Malformed("ConfState");
  }
  return state;
}

StatusOr<ConfChange> DecodeConfChange(const Buffer& bytes) {
  ConfChange change;
  int32_t type = 0;
  WireReader r(bytes.view());
  while (r.Next()) {
    switch (r.tag()) {
      case VarintTag(field::conf_change::kId):
        change.id = r.varint();
        break;
      case VarintTag(field::conf_change::kType):
        type = r.i32();
        break;
      case VarintTag(field::conf_change::kNodeId):
        change.node_id = MemberId(r.varint());
        break;
      case BytesTag(field::conf_change::kContext):
        change.context = bytes.Within(r.bytes());
        break;
      default:
        break;
    }
  }
  if (!r.ok() || !ToEnum(type, ConfChangeType::kAddLearnerNode, &change.type)) {
    return Malformed("ConfChange");
  }
  return change;
}

StatusOr<SnapshotMeta> DecodeSnapshotMeta(std::string_view bytes) {
  SnapshotMeta meta;
  if (!ReadMeta(bytes, &meta)) {
    return Malformed("SnapshotMetadata");
  }
  return meta;
}

StatusOr<Snapshot> DecodeSnapshot(const Buffer& bytes) {
  Snapshot snapshot;
  if (!ReadSnapshot(bytes, &snapshot)) {
    return Malformed("Snapshot");
  }
  return snapshot;
}

StatusOr<Message> DecodeMessage(const Buffer& bytes) {
  Message message;
  if (!ReadMessage(bytes, &message)) {
    return Malformed("Message");
  }
  return message;
}

StatusOr<ConfChange> DecodeChangeOf(const Entry& entry) {
  // Its fields differ from those of a ConfChange, so it would decode to a wrong change.
  if (entry.type == EntryType::kConfChangeV2) {
    return DataLoss("raftpb: ConfChangeV2 is not supported");
  }
  return DecodeConfChange(entry.data);
}

}  // namespace mainstay::raft
