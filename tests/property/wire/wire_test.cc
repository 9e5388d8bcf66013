// Tests that Mainstay's decoders accept the same inputs as Go's protobuf library, which etcd uses,
// and decode the same values.
//
// The test compares the decoders with the C++ protobuf library on random and corrupted inputs. The
// two may disagree only for a reason listed in differences.txt. WIRE_INPUTS and WIRE_SEED set the
// number of inputs and the seed. WIRE_DUMP names a file that receives the inputs and results, which
// tests/go/conformance/wire then checks against Go itself.
#include <gtest/gtest.h>

#include <cstdlib>
#include <fstream>
#include <iostream>
#include <memory>
#include <sstream>

#include "google/protobuf/util/message_differencer.h"

#include "base/common/coding.h"
#include "base/wire/parse.h"
#include "member/request/entry_codec.h"
#include "member/request/request_kinds.h"
#include "proto/etcdserverpb/raft_internal.pb.h"
#include "proto/raftpb/raft.pb.h"
#include "raft/codec.h"
#include "store/mvcc/request.h"
#include "tests/property/wire/inputs.h"
#include "tests/support/protobuf_log.h"

namespace mainstay::wire {
namespace {

namespace pb = etcdserverpb;
using google::protobuf::Descriptor;
using google::protobuf::Message;
using google::protobuf::util::MessageDifferencer;

// Scans an encoded message for constructs that the protobuf parsers under test are known to treat
// differently. The scanner deliberately shares no code with WireReader, which is being tested.
struct Features {
  bool go_and_cpp_differ = false;
  // True if the input hits a known difference listed in src/raft/codec.h.
  bool raft_codec_differs = false;

  uint64_t Varint(std::string_view* in, bool tag_or_length) {
    uint64_t value = 0;
    for (int i = 0; i < 10 && !in->empty(); ++i) {
      const uint64_t byte = static_cast<unsigned char>(in->front());
      in->remove_prefix(1);
      value |= (byte & 0x7F) << 7 * i;
      go_and_cpp_differ |= (i == 9 && byte > 1) || (tag_or_length && i == 4 && byte > 0x0F);
      if (byte < 0x80) {
        break;
      }
    }
    return value;
  }
  void Scan(const Descriptor& type, std::string_view in) {
    for (int groups = 0; !in.empty();) {
      const uint64_t tag = Varint(&in, true);
      const auto* field =
          groups == 0 ? type.FindFieldByNumber(static_cast<int>(tag >> 3)) : nullptr;
      const uint64_t wire_type = tag & 7;
      groups += (wire_type == 3) - (wire_type == 4);
      // These are the fields of joint consensus, and those that Mainstay adds to a message.
      raft_codec_differs |=
          (type.name() == "ConfState" && field != nullptr && field->number() > 2) ||
          (type.name() == "Message" && tag >> 3 >= 100 && tag >> 3 <= 104);
      if (wire_type == 0) {
        const auto value = static_cast<int>(Varint(&in, false));
        raft_codec_differs |=
            field != nullptr && field->enum_type() != nullptr &&
            (field->enum_type()->FindValueByNumber(value) == nullptr ||
             (value >= raftpb::MsgStorageAppend && value <= raftpb::MsgStorageApplyResp));
      }
      const uint64_t length = wire_type == 2   ? Varint(&in, true)
                              : wire_type == 1 ? 8
                              : wire_type == 5 ? 4
                                               : 0;
      std::string_view content = in.substr(0, length);
      in.remove_prefix(content.size());
      if (wire_type == 2 && field != nullptr && field->message_type() != nullptr) {
        raft_codec_differs |= field->name() == "responses";
        Scan(*field->message_type(), content);
      }
      while (wire_type == 2 && field != nullptr && field->is_packable() && !content.empty()) {
        Varint(&content, false);
      }
    }
  }
};

// ---- Conversions from the hand-written decoders' results to generated protobuf classes

void Fill(const mvcc::PutRequest& from, pb::PutRequest* to) {
  to->set_key(std::string(from.key));
  to->set_value(std::string(from.value));
  to->set_lease(from.lease.value());
  to->set_prev_kv(from.prev_kv);
  to->set_ignore_value(from.ignore_value);
  to->set_ignore_lease(from.ignore_lease);
}
void Fill(const mvcc::DeleteRangeRequest& from, pb::DeleteRangeRequest* to) {
  to->set_key(std::string(from.key));
  to->set_range_end(std::string(from.range_end));
  to->set_prev_kv(from.prev_kv);
}
void Fill(const mvcc::RangeRequest& from, pb::RangeRequest* to) {
  to->set_key(std::string(from.key));
  to->set_range_end(std::string(from.range_end));
  to->set_limit(from.limit);
  to->set_revision(from.revision);
  to->set_serializable(from.serializable);
  to->set_keys_only(from.keys_only);
  to->set_count_only(from.count_only);
  to->set_min_mod_revision(from.min_mod_revision);
  to->set_max_mod_revision(from.max_mod_revision);
  to->set_min_create_revision(from.min_create_revision);
  to->set_max_create_revision(from.max_create_revision);
  to->set_sort_order(static_cast<pb::RangeRequest::SortOrder>(from.sort_order));
  to->set_sort_target(static_cast<pb::RangeRequest::SortTarget>(from.sort_target));
}
void Fill(const mvcc::Record& from, mvccpb::KeyValue* to) {
  to->set_key(std::string(from.key));
  to->set_value(std::string(from.value));
  to->set_create_revision(from.create_revision);
  to->set_mod_revision(from.mod_revision);
  to->set_version(from.version);
  to->set_lease(from.lease.value());
}

template <class Ours, class Theirs>
bool Same(const Ours& ours, const Theirs& theirs) {
  Theirs filled;
  Fill(ours, &filled);
  return filled.SerializeAsString() == theirs.SerializeAsString();
}
bool Same(const mvcc::Compare& ours, const pb::Compare& theirs) {
  const int64_t operands[] = {theirs.version(), theirs.create_revision(), theirs.mod_revision(), 0,
                              theirs.lease()};
  return static_cast<int>(ours.result) == theirs.result() &&
         static_cast<int>(ours.target) == theirs.target() && ours.key == theirs.key() &&
         ours.range_end == theirs.range_end() &&
         ours.number == (pb::Compare::CompareTarget_IsValid(theirs.target())
                             ? operands[theirs.target()]
                             : 0) &&
         ours.value == (theirs.target() == pb::Compare::VALUE ? theirs.value() : "");
}
bool Same(const mvcc::TxnRequest& ours, const pb::TxnRequest& theirs);
bool Same(const mvcc::Op& ours, const pb::RequestOp& theirs) {
  return ours.request.index() == static_cast<size_t>(theirs.request_case()) &&
         (!theirs.has_request_range() || Same(std::get<1>(ours.request), theirs.request_range())) &&
         (!theirs.has_request_put() || Same(std::get<2>(ours.request), theirs.request_put())) &&
         (!theirs.has_request_delete_range() ||
          Same(std::get<3>(ours.request), theirs.request_delete_range())) &&
         (!theirs.has_request_txn() || Same(*std::get<4>(ours.request), theirs.request_txn()));
}
bool Same(const mvcc::TxnRequest& ours, const pb::TxnRequest& theirs) {
  const auto all = [](const auto& a, const auto& b) {
    return std::equal(a.begin(), a.end(), b.begin(), b.end(),
                      [](const auto& x, const auto& y) { return Same(x, y); });
  };
  return all(ours.compare, theirs.compare()) && all(ours.success, theirs.success()) &&
         all(ours.failure, theirs.failure());
}

// A function that checks one decoder. It returns true if the decoder turns `bytes` into `expected`.
// If `expected` is null, it returns true if the decoder rejects `bytes`.
using DecoderCheck = bool (*)(const std::string& bytes, const Message* expected);

template <class Ours, class Theirs, auto decode>
bool CheckMvcc(const std::string& bytes, const Message* expected) {
  Ours ours;
  const bool ok = decode(bytes, &ours);
  return expected == nullptr ? !ok : ok && Same(ours, static_cast<const Theirs&>(*expected));
}

template <class Theirs, auto decode, auto append>
bool CheckRaft(const std::string& bytes, const Message* expected) {
  const auto ours = decode(Buffer::Static(bytes));
  if (expected == nullptr || !ours.ok()) {
    return expected == nullptr && !ours.ok();
  }
  std::string again;
  append(&again, *ours);
  Theirs read;
  const bool ok = read.ParseFromString(again);
  if constexpr (std::is_same_v<Theirs, raftpb::Message>) {
    // Copy `vote` from the expected message to exclude it from the comparison. Mainstay's codec
    // drops this field, because etcd never sends it to a peer.
    read.set_vote(static_cast<const Theirs*>(expected)->vote());
  }
  return ok && MessageDifferencer::Equivalent(read, *expected);
}

StatusOr<raft::HardState> DecodeHardState(const Buffer& bytes) {
  return raft::DecodeHardState(bytes.view());
}

bool CheckLogEntry(const std::string& bytes, const Message* expected) {
  member::DecodedEntry ours;
  const bool ok = member::DecodeEntry(bytes, &ours) && ours.supported;
  if (expected == nullptr) {
    // The protobuf library rejects this entry, so Mainstay's decoder must reject it too. The
    // exception is invalid UTF-8, because the decoder does not check the header's user name.
    return !ok || member::EntrySchema().Inspect(bytes) == Form::kInvalidUtf8;
  }
  const auto& theirs = static_cast<const pb::InternalRaftRequest&>(*expected);
  for (const member::RequestKindInfo& info : member::kRequestKinds) {
    const auto* field = theirs.GetDescriptor()->FindFieldByNumber(static_cast<int>(info.kind));
    if (theirs.GetReflection()->HasField(theirs, field)) {
      return ok && ours.kind == static_cast<uint32_t>(info.kind) &&
             ours.request ==
                 theirs.GetReflection()->GetMessage(theirs, field).SerializeAsString() &&
             ours.header.id == (theirs.id() != 0 ? theirs.id() : theirs.header().id()) &&
             ours.header.username == theirs.header().username() &&
             ours.header.auth_revision == theirs.header().auth_revision();
    }
  }
  return !ok;
}

struct Subject {
  const char* type;
  DecoderCheck check = nullptr;
};
constexpr Subject kSubjects[] = {
    {"etcdserverpb.PutRequest", CheckMvcc<mvcc::PutRequest, pb::PutRequest, mvcc::DecodePut>},
    {"etcdserverpb.RangeRequest",
     CheckMvcc<mvcc::RangeRequest, pb::RangeRequest, mvcc::DecodeRange>},
    {"etcdserverpb.DeleteRangeRequest",
     CheckMvcc<mvcc::DeleteRangeRequest, pb::DeleteRangeRequest, mvcc::DecodeDeleteRange>},
    {"etcdserverpb.TxnRequest", CheckMvcc<mvcc::TxnRequest, pb::TxnRequest, mvcc::DecodeTxn>},
    {"mvccpb.KeyValue", CheckMvcc<mvcc::Record, mvccpb::KeyValue, mvcc::DecodeRecord>},
    {"etcdserverpb.InternalRaftRequest", CheckLogEntry},
    {"etcdserverpb.WatchRequest"},
    {"etcdserverpb.WatchCreateRequest"},
    {"etcdserverpb.HashKVResponse"},
    {"authpb.User"},
    {"raftpb.Message", CheckRaft<raftpb::Message, raft::DecodeMessage, raft::AppendMessage>},
    {"raftpb.Entry", CheckRaft<raftpb::Entry, raft::DecodeEntry, raft::AppendEntry>},
    {"raftpb.Snapshot", CheckRaft<raftpb::Snapshot, raft::DecodeSnapshot, raft::AppendSnapshot>},
    {"raftpb.HardState", CheckRaft<raftpb::HardState, DecodeHardState, raft::AppendHardState>},
    {"raftpb.ConfChange",
     CheckRaft<raftpb::ConfChange, raft::DecodeConfChange, raft::AppendConfChange>},
};

std::unique_ptr<Message> New(const Schema& schema) {
  return std::unique_ptr<Message>(
      google::protobuf::MessageFactory::generated_factory()->GetPrototype(&schema.type())->New());
}

std::string ToColumn(std::string_view bytes) {
  return bytes.empty() ? "-" : Hex(bytes);
}

std::string FromColumn(const std::string& text) {
  std::string out;
  std::istringstream pieces(text == "-" ? "" : text);
  for (std::string piece; std::getline(pieces, piece, '+');) {
    const size_t star = piece.find('*');
    for (int n = star == std::string::npos ? 1 : std::stoi(piece.substr(star + 1)); n > 0; --n) {
      out += Unhex(piece.substr(0, star)).value();
    }
  }
  return out;
}

std::string ResultColumn(const Schema& schema, std::string_view bytes) {
  const Form form = schema.Inspect(bytes);
  return Readable(form)               ? ToColumn(Canonicalize(schema, bytes).view())
         : form == Form::kMalformed   ? "malformed"
         : form == Form::kInvalidUtf8 ? "utf8"
                                      : "depth";
}

uint64_t Setting(const char* name, uint64_t otherwise) {
  const char* const text = std::getenv(name);
  return text != nullptr ? std::stoull(text) : otherwise;
}

struct Tally {
  uint64_t accepted = 0, canonical = 0, refused = 0, known_differences = 0;
};

void Compare(const Subject& subject, const Schema& schema, const std::string& bytes, Tally* tally) {
  const auto features = [&] {
    Features found;
    found.Scan(schema.type(), bytes);
    return found;
  };
  const std::unique_ptr<Message> ours = New(schema), theirs = New(schema);
  const bool we_accept = Parse(schema, bytes, ours.get());
  const bool they_accept = theirs->ParseFromString(bytes);
  const bool agrees =
      subject.check == nullptr || subject.check(bytes, we_accept ? ours.get() : nullptr);
  if (std::string_view(subject.type).starts_with("raftpb.") && features().raft_codec_differs) {
    ++tally->known_differences;
    return;
  }
  ASSERT_TRUE(agrees) << "the hand-written decoder";
  if (we_accept != they_accept) {
    ++tally->known_differences;
    ASSERT_TRUE(features().go_and_cpp_differ) << "we accept: " << we_accept;
  } else if (we_accept) {
    theirs->DiscardUnknownFields();
    const std::string canonical = theirs->SerializeAsString();
    ASSERT_EQ(ours->SerializeAsString(), canonical);
    ASSERT_EQ(schema.Inspect(bytes) == Form::kCanonical, bytes == canonical);
    ASSERT_EQ(schema.Inspect(canonical), Form::kCanonical);
    ++tally->accepted;
    tally->canonical += bytes == canonical ? 1 : 0;
  } else {
    ++tally->refused;
  }
}

TEST(WireTest, RandomInputsDecodeAsInProtobuf) {
  SilenceProtobufLog();
  const uint64_t total = Setting("WIRE_INPUTS", 80'000);
  RandomInputs inputs(Setting("WIRE_SEED", 1));
  std::ofstream dump;
  if (const char* const path = std::getenv("WIRE_DUMP")) {
    dump.open(path);
    ASSERT_TRUE(dump.is_open()) << path;
  }
  Tally tally;
  for (const Subject& subject : kSubjects) {
    const Schema& schema = Schema::Named(subject.type);
    for (uint64_t i = 0; i < total / std::size(kSubjects); ++i) {
      const std::string bytes = inputs.Next(schema.type());
      Compare(subject, schema, bytes, &tally);
      ASSERT_FALSE(HasFatalFailure()) << subject.type << " " << Hex(bytes);
      if (dump.is_open() && schema.type().file()->package() != "raftpb") {
        dump << subject.type << ' ' << ToColumn(bytes) << ' ' << ResultColumn(schema, bytes)
             << '\n';
      }
    }
  }
  std::cout << total << " inputs: " << tally.accepted << " accepted by both (" << tally.canonical
            << " canonical), " << tally.refused << " refused by both, " << tally.known_differences
            << " known differences\n";
  EXPECT_GE(tally.accepted, total / 2);
}

TEST(WireTest, KnownDifferencesFollowGo) {
  SilenceProtobufLog();
  std::ifstream table(WIRE_TEST_DIR "/differences.txt");
  ASSERT_TRUE(table.is_open());
  for (std::string line; std::getline(table, line);) {
    if (line.empty() || line.front() == '#') {
      continue;
    }
    std::string type, input, go, cpp;
    std::istringstream(line) >> type >> input >> go >> cpp;
    const Schema& schema = Schema::Named(type);
    EXPECT_EQ(ResultColumn(schema, FromColumn(input)), go) << line;
    EXPECT_EQ(New(schema)->ParseFromString(FromColumn(input)), cpp == "accepts") << line;
  }
}

// Returns a transaction nested `depth` messages deep, alternating TxnRequest and RequestOp.
std::string NestedTxn(size_t depth) {
  std::string bytes;
  while (--depth > 0) {
    AppendBytesField(&bytes, depth % 2 == 1 ? 2 : 4, std::exchange(bytes, {}));
  }
  return bytes;
}

TEST(WireTest, NestingHasLimits) {
  const Schema& schema = Schema::Of(*pb::TxnRequest::descriptor());
  EXPECT_EQ(Canonicalize(schema, NestedTxn(kDepthMax)).view(), NestedTxn(kDepthMax));
  EXPECT_EQ(schema.Inspect(NestedTxn(kDepthMax)), Form::kCanonical);
  EXPECT_EQ(schema.Inspect(NestedTxn(kDepthMax + 1)), Form::kTooComplex);
  EXPECT_EQ(schema.Inspect(NestedTxn(kGoDepthMax)), Form::kTooComplex);
  EXPECT_EQ(schema.Inspect(NestedTxn(kGoDepthMax + 1)), Form::kRecursionLimit);
}

TEST(WireTest, IrregularEntriesMeanWhatTheyMeanToEtcd) {
  const auto read = [](member::RequestKind kind, const std::string& request, uint64_t proposer) {
    const Buffer entry = member::EncodeEntry({.id = 1, .proposer = proposer},
                                             static_cast<uint32_t>(kind), FromColumn(request));
    member::DecodedEntry decoded;
    return member::DecodeEntry(entry.view(), &decoded) ? Hex(decoded.request) : "malformed";
  };
  using enum member::RequestKind;
  const struct {
    member::RequestKind kind;
    const char *request, *canonical;
  } cases[] = {
      {kPut, "0a016b+120176+1001", "0a016b120176"},
      {kPut, "0a016b+1d07000000", "0a016b"},
      {kPut, "0a016b+1887+80*8+02", "malformed"},
      {kPut, "0a016b+7b7c", "0a016b"},
      {kTxn, "120a+1203120176+12030a016b", "120812060a016b120176"},
      {kLeaseGrant, "083c+1000+1007", "083c1007"},
  };
  for (const auto& c : cases) {
    EXPECT_EQ(read(c.kind, c.request, 5), c.canonical) << c.request;
    EXPECT_EQ(read(c.kind, c.request, 0), c.canonical) << c.request;
  }
}

}  // namespace
}  // namespace mainstay::wire
