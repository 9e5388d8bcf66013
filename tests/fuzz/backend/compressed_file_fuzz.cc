// Fuzzes the decoder of compressed value log segments. No file may crash it, and content that is
// appended to any file must be read back.
//
// Every four input bytes describe a block: its kind, and errors in its offset, size and data. The
// blocks get valid checksums, so that the fuzzer reaches the code behind those checks. Bytes after
// the kind 0xFF are added to the bytes of a block table, which gets a valid checksum too.
#include <array>
#include <cstddef>
#include <cstdint>
#include <string>

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/crc32c.h"
#include "base/compress/codec.h"
#include "store/backend/compressed_file.h"
#include "tests/sim/disk.h"

namespace mainstay::backend {
namespace {

constexpr char kPath[] = "/segment";
constexpr uint32_t kContentBytes = 200;

void AppendWords(std::string& out, std::initializer_list<size_t> words) {
  for (const size_t word : words) {
    out.resize(out.size() + 4);
    StoreLE(&out[out.size() - 4], static_cast<uint32_t>(word));
  }
}

std::string FileOf(std::span<const uint8_t> input) {
  static const std::string plain(kContentBytes, 'p');
  static const std::string frame = compress::CompressWithChecksum(plain);
  std::string file, table;
  uint32_t offset = 0;
  for (; input.size() >= 4 && input[0] != 0xFF; input = input.subspan(4)) {
    const uint32_t kind = input[0] % 8 - 2U;  // A base block, a raw block, or a block number.
    std::string stored = kind == UINT32_MAX ? plain : frame;
    stored[input[3] % stored.size()] ^= static_cast<char>(input[3] < 128 ? 0 : input[2]);
    offset -= input[1] < 128 ? 0 : input[1];
    const uint32_t content_bytes = kContentBytes << (input[2] < 224 ? 0 : input[2] % 32);
    AppendWords(table, {offset, file.size(), kind});
    std::string header;
    AppendWords(header, {offset, kind, content_bytes, stored.size(), Crc32c(stored)});
    AppendWords(header, {Crc32c(header)});
    file += header + stored;
    offset += content_bytes;
  }
  if (input.empty() || input[0] != 0xFF) {
    return file.append(input.begin(), input.end());
  }
  AppendWords(table, {offset, file.size(), 0, table.size() / 12 + 1});
  for (size_t i = 1; i + 1 < input.size(); i += 2) {
    table[input[i] % table.size()] += static_cast<char>(input[i + 1]);
  }
  AppendWords(table, {Crc32c(table)});
  return file + table;
}

void Fuzz(std::string bytes) {
  sim::Disk disk;
  disk.SetContent(kPath, std::move(bytes));
  const std::unique_ptr<File> file = disk.Open(kPath, OpenMode::kReadWrite).value();
  CompressedFile content(*file, /*salt=*/0);
  MS_CHECK(content.Load().ok());
  std::string out;
  for (uint64_t offset = 0; offset < std::min<uint64_t>(content.size(), 3000); offset += 170) {
    content.Prefetch(offset, 300);
    const Status read = content.ReadAt(offset, 300, &out);
    MS_CHECK(read.ok() ? out.size() == std::min<uint64_t>(300, content.size() - offset)
                       : absl::IsDataLoss(read));
  }
  const uint64_t cut = content.size() / 2;
  MS_CHECK(content.Truncate(cut).ok());
  MS_CHECK(content.Append("more", std::array{size_t{4}}).ok());
  MS_CHECK(content.ReadAt(cut, 10, &out).ok() && out == "more");
}

}  // namespace
}  // namespace mainstay::backend

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  mainstay::backend::Fuzz(mainstay::backend::FileOf({data, size}));
  return 0;
}
