// Fuzzes the import of a segment stream, which comes from a peer. No stream may crash the importer
// or the store that results, and the outcome must not depend on the chunk size.
//
// The input describes changes to the frames of a real stream. They are made before the checksums
// are computed, so that they reach the code behind the checksums. The input may then damage the
// bytes.
#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "base/common/check.h"
#include "base/common/log.h"
#include "tests/fuzz/input.h"
#include "tests/support/segment_frames.h"

namespace mainstay::snapshot {
namespace {

constexpr Index kIndex(1000);

std::vector<Frame> RealFrames() {
  SetLogLevel(LogLevel::kFatal);
  SmallStore from(1);
  from.Fill();
  return DecodeFrames(ReadToEnd(*from.Export()->segments).value());
}

void Change(fuzzing::Input& in, std::vector<Frame>& frames) {
  const auto frame = frames.begin() + static_cast<ptrdiff_t>(in.Byte() % frames.size());
  switch (in.Byte() % 5) {
    case 0:
      frame->key = in.Edited(frame->key);
      break;
    case 1:
      frame->value = in.Edited(frame->value);
      break;
    case 2:
      frame->kind = static_cast<FrameKind>(in.Byte() % 8);
      break;
    case 3:
      frames.insert(frame, Frame(frames[in.Byte() % frames.size()]));
      break;
    default:
      frames.erase(frame);
  }
}

void Fuzz(fuzzing::Input& in) {
  static const std::vector<Frame> real = RealFrames();
  std::vector<Frame> frames = real;
  for (int changes = in.Byte() % 4; changes > 0; --changes) {
    Change(in, frames);
  }
  const std::string stream = in.Edited(EncodeFrames(frames));
  SmallStore whole(2), split(2);
  const bool imported = whole.Import(stream, kIndex, stream.size() + 1).ok();
  MS_CHECK_EQ(split.Import(stream, kIndex, 1 + in.Byte()).ok(), imported);
  if (imported) {
    whole.store->CheckInvariants();
    mvcc::CollectGarbage(*whole.backend, /*everything=*/true).IgnoreError();
    whole.store->View().ForEachRevision([](auto, auto) { return Status(); }).IgnoreError();
  }
}

}  // namespace
}  // namespace mainstay::snapshot

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  mainstay::fuzzing::Input in(data, size);
  mainstay::snapshot::Fuzz(in);
  return 0;
}
