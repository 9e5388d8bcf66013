#include "member/transport/stream_codec.h"

#include <algorithm>
#include <cstring>
#include <string>
#include <utility>

#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/field_numbers.h"
#include "base/common/limits.h"
#include "member/transport/envelope.h"
#include "raft/codec.h"

namespace mainstay::transport {
namespace {

constexpr uint64_t kFirstBlock = 1 << 20;

// The frame types of a msgappv2 stream. The type is the first byte of each frame.
constexpr char kLinkHeartbeat = 0;
constexpr char kAppEntries = 1;
constexpr char kApp = 2;

bool IsLinkHeartbeat(const raft::Message& message) {
  return message.type == raft::MessageType::kHeartbeat && message.from == raft::kNoMember &&
         message.to == raft::kNoMember;
}

class MessageEncoder : public StreamEncoder {
 public:
  void Encode(const raft::Message& message, BufferChain* out) override {
    AppendFrame(message, out);
  }
  void EncodeHeartbeat(BufferChain* out) override {
    AppendFrame({.type = raft::MessageType::kHeartbeat}, out);
  }
};

class MsgAppV2Encoder : public StreamEncoder {
 public:
  void Encode(const raft::Message& message, BufferChain* out) override {
    MS_CHECK(message.type == raft::MessageType::kApp || IsEnvelope(message));
    std::string text;
    if (IsEnvelope(message) || message.index != index_ || message.log_term != term_ ||
        message.term != term_) {
      text.push_back(kApp);
      out->Append(Buffer::Copy(text));
      AppendFrame(message, out);
      term_ = message.term;
      index_ = message.entries.empty() ? message.index : message.entries.back().index;
      return;
    }
    text.push_back(kAppEntries);
    AppendBE64(&text, message.entries.size());
    for (const raft::Entry& entry : message.entries) {
      AppendBE64(&text, raft::EntrySize(entry));
      if (entry.data.size() < kReferenceBytesMin) {
        raft::AppendEntry(&text, entry);
        continue;
      }
      // Append a large payload by reference instead of copying it. The payload is the entry's last
      // protobuf field, so it can simply follow the encoding of the other fields.
      raft::AppendEntry(&text, {.term = entry.term, .index = entry.index, .type = entry.type});
      AppendVarint(&text, WireTag(field::entry::kData, WireType::kBytes));
      AppendVarint(&text, entry.data.size());
      out->Append(Buffer::Copy(std::exchange(text, {})));
      out->Append(entry.data);
    }
    AppendBE64(&text, message.commit.value());
    out->Append(Buffer::Copy(text));
    index_ = index_ + message.entries.size();
  }
  void EncodeHeartbeat(BufferChain* out) override {
    static constexpr char kFrame[] = {kLinkHeartbeat};
    out->Append(Buffer::Static({kFrame, 1}));
  }

 private:
  Term term_{};
  Index index_{};
};

Status TooLong(uint64_t length) {
  return DataLoss(fmt::format("a frame of {} bytes exceeds the limit", length));
}

class MessageDecoder : public StreamDecoder {
 public:
  MessageDecoder() { bytes_.Want(8); }

  Status Feed(std::string_view in, std::vector<raft::Message>* out) override {
    while (bytes_.Feed(&in)) {
      if (std::exchange(in_length_, !in_length_)) {
        const uint64_t length = bytes_.number();
        if (length > kFrameBytesMax) {
          return TooLong(length);
        }
        bytes_.Want(length);
        continue;
      }
      MS_ASSIGN_OR_RETURN(raft::Message message, raft::DecodeMessage(bytes_.Finish()));
      if (!IsLinkHeartbeat(message)) {
        out->push_back(std::move(message));
      }
      bytes_.Want(8);
    }
    return absl::OkStatus();
  }

 private:
  ByteCollector bytes_;
  bool in_length_ = true;
};

class MsgAppV2Decoder : public StreamDecoder {
 public:
  MsgAppV2Decoder(MemberId local, MemberId remote) : local_(local), remote_(remote) {
    bytes_.Want(1);
  }

  Status Feed(std::string_view in, std::vector<raft::Message>* out) override {
    while (bytes_.Feed(&in)) {
      MS_RETURN_IF_ERROR(DecodeStep(out));
    }
    return absl::OkStatus();
  }

 private:
  enum class State : uint8_t {
    kType,
    kEntryCount,
    kEntrySize,
    kEntry,
    kCommit,
    kMessageSize,
    kMessage
  };

  void Expect(State state, uint64_t bytes) {
    state_ = state;
    bytes_.Want(bytes);
  }

  Status DecodeStep(std::vector<raft::Message>* out) {
    switch (state_) {
      case State::kType:
        return ReadType(bytes_.first());
      case State::kEntryCount:
        entries_left_ = bytes_.number();
        frame_bytes_ = 0;
        ExpectEntry();
        return absl::OkStatus();
      case State::kEntrySize: {
        const uint64_t size = bytes_.number();
        frame_bytes_ += size;
        if (size > kFrameBytesMax || frame_bytes_ > kFrameBytesMax) {
          return TooLong(std::max(size, frame_bytes_));
        }
        Expect(State::kEntry, size);
        return absl::OkStatus();
      }
      case State::kEntry: {
        MS_ASSIGN_OR_RETURN(raft::Entry entry, raft::DecodeEntry(bytes_.Finish()));
        index_ = index_.Next();
        frame_bytes_ += sizeof entry;
        app_.entries.push_back(std::move(entry));
        --entries_left_;
        ExpectEntry();
        return absl::OkStatus();
      }
      case State::kCommit:
        app_.commit = Index(bytes_.number());
        out->push_back(std::exchange(app_, {}));
        Expect(State::kType, 1);
        return absl::OkStatus();
      case State::kMessageSize:
        if (const uint64_t size = bytes_.number(); size > kFrameBytesMax) {
          return TooLong(size);
        } else {
          Expect(State::kMessage, size);
        }
        return absl::OkStatus();
      case State::kMessage:
        break;
    }
    MS_ASSIGN_OR_RETURN(raft::Message message, raft::DecodeMessage(bytes_.Finish()));
    term_ = message.term;
    index_ = message.entries.empty() ? message.index : message.entries.back().index;
    out->push_back(std::move(message));
    Expect(State::kType, 1);
    return absl::OkStatus();
  }

  Status ReadType(char type) {
    switch (type) {
      case kLinkHeartbeat:
        Expect(State::kType, 1);
        return absl::OkStatus();
      case kAppEntries:
        app_ = {.type = raft::MessageType::kApp,
                .to = local_,
                .from = remote_,
                .term = term_,
                .log_term = term_,
                .index = index_};
        Expect(State::kEntryCount, 8);
        return absl::OkStatus();
      case kApp:
        Expect(State::kMessageSize, 8);
        return absl::OkStatus();
      default:
        return DataLoss(fmt::format("type {} on a msgappv2 stream", static_cast<int>(type)));
    }
  }

  void ExpectEntry() { Expect(entries_left_ > 0 ? State::kEntrySize : State::kCommit, 8); }

  const MemberId local_, remote_;
  Term term_{};
  Index index_{};
  State state_ = State::kType;
  ByteCollector bytes_;
  raft::Message app_;  // The message being assembled from a kAppEntries frame.
  uint64_t entries_left_ = 0;
  uint64_t frame_bytes_ = 0;
};

}  // namespace

bool ByteCollector::Feed(std::string_view* in) {
  const auto n = static_cast<size_t>(std::min<uint64_t>(want_ - got_, in->size()));
  if (n > 0 && !is_small() && (!block_ || block_->size() < got_ + n)) {
    // Grow the buffer in steps, so that a peer cannot consume memory just by announcing a large
    // frame.
    const uint64_t size = std::min(want_, std::max<uint64_t>({kFirstBlock, 2 * got_, got_ + n}));
    const Buffer collected = block_ ? std::move(*block_).Finish(got_) : Buffer();
    block_.emplace(static_cast<size_t>(size));
    std::ranges::copy(collected.view(), block_->data());
  }
  if (n > 0) {
    std::memcpy((is_small() ? small_ : block_->data()) + got_, in->data(), n);
    got_ += n;
    in->remove_prefix(n);
  }
  return got_ == want_;
}

uint64_t ByteCollector::number() const {
  return LoadBE64(small_);
}

Buffer ByteCollector::Finish() {
  if (is_small()) {
    return Buffer::Copy({small_, static_cast<size_t>(want_)});
  }
  Buffer collected = std::move(*block_).Finish(got_);
  block_.reset();
  return collected;
}

void AppendFrame(const raft::Message& message, BufferChain* out) {
  BufferChain encoded = raft::EncodeMessage(message);
  std::string length;
  AppendBE64(&length, encoded.size());
  out->Append(Buffer::Copy(length));
  out->Append(std::move(encoded));
}

std::unique_ptr<StreamEncoder> NewStreamEncoder(StreamType type) {
  if (type == StreamType::kMessage) {
    return std::make_unique<MessageEncoder>();
  }
  return std::make_unique<MsgAppV2Encoder>();
}

std::unique_ptr<StreamDecoder> NewStreamDecoder(StreamType type, MemberId local, MemberId remote) {
  if (type == StreamType::kMessage) {
    return std::make_unique<MessageDecoder>();
  }
  return std::make_unique<MsgAppV2Decoder>(local, remote);
}

}  // namespace mainstay::transport
