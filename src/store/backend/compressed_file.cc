#include "store/backend/compressed_file.h"

#include <algorithm>
#include <cstddef>
#include <cstring>
#include <optional>
#include <utility>

#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/crc32c.h"
#include "base/common/log.h"
#include "base/compress/backoff.h"
#include "base/compress/codec.h"
#include "store/backend/similarity_index.h"

namespace mainstay::backend {
namespace {

// The values of Block::base for the blocks that are not delta blocks.
constexpr uint32_t kRawBlock = UINT32_MAX;
constexpr uint32_t kBaseBlock = UINT32_MAX - 1;

// The most content that a compressed block holds. A larger piece is split.
constexpr size_t kBlockBytesMax = 256 << 10;
// How many of its 16 features a block must share with a base block to become a delta block. With
// fewer, it becomes a base block, which may serve its own later versions much better.
constexpr size_t kDeltaFeaturesMin = 5;
// The zstd level for a delta block. Such a block gains most from repeated content, so it does
// without Huffman coding, which would take most of the time.
constexpr int kDeltaLevel = -1;
// A Reader keeps this many bytes of decompressed base blocks.
constexpr size_t kCachedBaseBytesMax = 2 << 20;
// Load() searches for block headers with reads of this size.
constexpr size_t kScanBytes = 64 << 10;
// ReadStoredBlocks() reads whole blocks until it has this many bytes.
constexpr size_t kStoredReadBytes = 256 << 10;
// The block table is followed by the number of its entries and by a checksum, 4 bytes each.
constexpr size_t kBlockTableEndBytes = 8;

// Precedes each block in the file, in this layout.
struct BlockHeader {
  uint32_t offset = 0;  // As in CompressedFile::Block.
  uint32_t base = 0;    // As in CompressedFile::Block.
  uint32_t content_bytes = 0;
  uint32_t stored_bytes = 0;  // The size of the block after this header.
  uint32_t stored_crc = 0;    // The CRC-32C of those bytes, or 0 for a raw block.
  uint32_t header_crc = 0;    // The CRC-32C of the other fields, XORed with the salt.
};
static_assert(sizeof(BlockHeader) == 24);

uint32_t HeaderCrc(const BlockHeader& header, uint32_t salt) {
  return Crc32c({reinterpret_cast<const char*>(&header), offsetof(BlockHeader, header_crc)}) ^ salt;
}

// Returns the header at the start of `bytes`, or nullopt if there is no valid one.
std::optional<BlockHeader> ParseBlockHeader(std::string_view bytes, uint32_t salt) {
  if (bytes.size() < sizeof(BlockHeader)) {
    return std::nullopt;
  }
  const auto header = LoadLE<BlockHeader>(bytes.data());
  const bool plausible = header.base == kRawBlock ? header.content_bytes == header.stored_bytes
                                                  : header.content_bytes <= kBlockBytesMax;
  return plausible && header.content_bytes > 0 && header.header_crc == HeaderCrc(header, salt)
             ? std::optional(header)
             : std::nullopt;
}

Status EndsBefore(uint64_t offset) {
  return DataLoss(fmt::format("ends before offset {}", offset));
}

uint32_t CheckedOffset(uint64_t offset) {
  MS_CHECK_LE(offset, uint64_t{UINT32_MAX});
  return static_cast<uint32_t>(offset);
}

}  // namespace

StatusOr<std::string_view> CompressedFile::Reader::Read(const CompressedFile& file,
                                                        uint64_t offset,
                                                        size_t length) {
  Select(file);
  const uint64_t end = offset + length;
  const std::optional<uint32_t> number = file.BlocksOf(offset, length, &blocks_);
  if (!number) {
    return EndsBefore(end);
  }
  const Block first = blocks_.front();
  if (blocks_.size() == 2 && first.base == kBaseBlock && length >= file.large_piece_bytes_) {
    // Similar pieces are likely to be read next, and they need this one as their base block.
    if (!has_met_delta_) {
      DropBases();
    }
    MS_ASSIGN_OR_RETURN(const std::string_view content, Base(*number));
    return content.substr(offset - first.offset, length);
  }
  const auto [from, to] = StoredRange(blocks_, offset, end);
  MS_ASSIGN_OR_RETURN(const std::string_view stored, Read(file.file_, from, to - from));
  if (blocks_.size() == 2 && first.base == kRawBlock) {
    return stored;
  }
  const uint64_t origin = first.base == kRawBlock ? offset : first.offset;  // That of content_[0].
  if (content_.capacity() < end - origin) {
    content_.clear();
    content_.reserve(end - origin);
  }
  for (size_t i = 0; i + 1 < blocks_.size(); ++i) {
    const Block& block = blocks_[i];
    const uint64_t begin = std::max<uint64_t>(origin, block.offset);
    if (block.base == kRawBlock) {
      content_.resize(begin - origin);
      content_.append(stored, RawPosition(block, begin) - from,
                      std::min<uint64_t>(end, blocks_[i + 1].offset) - begin);
    } else {
      has_met_delta_ |= block.base != kBaseBlock;
      MS_ASSIGN_OR_RETURN(const std::string_view base, Base(block.base));
      MS_RETURN_IF_ERROR(Decompress({block, blocks_[i + 1]}, stored.substr(block.position - from),
                                    base, begin - origin, &content_));
    }
  }
  return std::string_view(content_).substr(offset - origin, length);
}

StatusOr<std::string_view> CompressedFile::Reader::Read(const File& file,
                                                        uint64_t offset,
                                                        size_t length) {
  MS_RETURN_IF_ERROR(ReadStored(file, offset, offset + length, &stored_));
  return std::string_view(stored_);
}

void CompressedFile::Reader::Select(const CompressedFile& file) {
  if (std::exchange(file_, &file) != &file) {
    DropBases();
  }
}

void CompressedFile::Reader::DropBases() {
  if (!bases_.empty()) {
    spare_ = std::exchange(bases_, {});
    base_bytes_ = 0;
  }
}

StatusOr<std::string_view> CompressedFile::Reader::Base(uint32_t number) {
  if (number == kBaseBlock) {
    return std::string_view();
  }
  if (const auto cached = bases_.find(number); cached != bases_.end()) {
    return cached->second;
  }
  const std::pair<Block, Block> bounds = file_->BlockAt(number);
  MS_RETURN_IF_ERROR(
      ReadStored(file_->file_, bounds.first.position, bounds.second.position, &stored_base_));
  std::string content =
      spare_.empty() ? std::string() : std::move(spare_.extract(spare_.begin()).mapped());
  MS_RETURN_IF_ERROR(Decompress(bounds, stored_base_, {}, 0, &content));
  for (base_bytes_ += content.capacity(); base_bytes_ > kCachedBaseBytesMax;) {
    base_bytes_ -= bases_.extract(bases_.begin()).mapped().capacity();
  }
  return bases_.emplace(number, std::move(content)).first->second;
}

std::pair<uint64_t, uint64_t> CompressedFile::Reader::StoredRange(std::span<const Block> blocks,
                                                                  uint64_t offset,
                                                                  uint64_t end) {
  const Block& first = blocks.front();
  const Block& last = blocks[blocks.size() - 2];
  return {first.base == kRawBlock ? RawPosition(first, offset) : first.position,
          last.base == kRawBlock ? RawPosition(last, end) : blocks.back().position};
}

uint64_t CompressedFile::Reader::RawPosition(const Block& block, uint64_t offset) {
  return block.position + sizeof(BlockHeader) + (offset - block.offset);
}

Status CompressedFile::Reader::ReadStored(const File& file,
                                          uint64_t from,
                                          uint64_t to,
                                          std::string* out) const {
  if (cached_only_) {
    out->resize(to - from);
    return file.ReadCached(from, *out) ? absl::OkStatus() : Unavailable("not cached");
  }
  MS_RETURN_IF_ERROR(file.ReadAt(from, to - from, out));
  return out->size() == to - from ? absl::OkStatus() : EndsBefore(to);
}

Status CompressedFile::Reader::Decompress(const std::pair<Block, Block>& bounds,
                                          std::string_view stored,
                                          std::string_view base,
                                          size_t at,
                                          std::string* out) const {
  const Block& block = bounds.first;
  MS_ASSIGN_OR_RETURN(const VerifiedBlock verified, file_->VerifyBlock(bounds, stored));
  thread_local compress::Decompressor decompressor;
  out->resize(at + verified.content_bytes);
  const Status status =
      decompressor.DecompressInto(verified.frame, std::span(*out).subspan(at), base);
  return status.ok() ? status
                     : Annotate(absl::StatusCode::kDataLoss, status,
                                fmt::format("has a block at offset {} that ", block.position));
}

// Encodes blocks into a buffer, and then writes them to the file and adds them to the block table.
class CompressedFile::Writer {
 public:
  explicit Writer(CompressedFile& file) : file_(file) {
    reader_.Select(file);
    MutexLock lock(file_.mu_);
    end_ = file_.blocks_.back();
    written_blocks_ = file_.blocks_.size() - 1;
  }

  // Adds `content` as one block. Only a whole piece can become a delta block, because the parts of a
  // split piece could have different base blocks, and each would cost a read.
  Status Add(std::string_view content, bool whole_piece) {
    if (content.size() < file_.large_piece_bytes_ || !backoff_.ShouldTry()) {
      AddRaw(content);
      return absl::OkStatus();
    }
    const Sketch sketch = SketchOf(content);
    uint32_t base =
        whole_piece ? index_.Find(sketch, kDeltaFeaturesMin).value_or(kBaseBlock) : kBaseBlock;
    if (base != kBaseBlock && base >= written_blocks_) {
      MS_RETURN_IF_ERROR(WriteOut());  // The base block is about to be read from the file.
    }
    const StatusOr<std::string_view> dictionary = reader_.Base(base);
    if (!dictionary.ok()) {
      // The write can do without the base block. A read that needs it will report the error.
      MS_LOG(kWarn, "failed to read a block of the value log; compressing without it")
          .Str("path", file_.file_.path())
          .Error(Message(dictionary.status()));
      base = kBaseBlock;
    }
    frame_.clear();
    compress::Compressor& compressor = base != kBaseBlock ? delta_compressor_ : compressor_;
    if (!backoff_.Record(compressor.Compress(content, dictionary.value_or(""), frame_))) {
      AddRaw(content);
      return absl::OkStatus();
    }
    if (base == kBaseBlock) {
      index_.Add(sketch, CheckedOffset(written_blocks_ + headers_.size()));
    }
    BeginBlock(base).stored_crc = Crc32c(frame_);
    ExtendBlock(content.size(), frame_);
    return absl::OkStatus();
  }

  // Writes the blocks that were added, and makes them readable.
  Status WriteOut() {
    std::vector<Block> added;
    Block end = end_;
    for (BlockHeader& header : headers_) {
      header.offset = end.offset;
      header.header_crc = HeaderCrc(header, file_.salt_);
      StoreLE(&buffer_[end.position - end_.position], header);
      added.push_back({end.offset, end.position, header.base});
      end.offset = CheckedOffset(uint64_t{end.offset} + header.content_bytes);
      end.position = CheckedOffset(end.position + sizeof header + header.stored_bytes);
    }
    added.push_back(end);
    MS_RETURN_IF_ERROR(file_.file_.WriteAt(end_.position, buffer_));
    written_blocks_ += headers_.size();
    end_ = end;
    headers_.clear();
    buffer_.clear();
    MutexLock lock(file_.mu_);
    file_.blocks_.pop_back();
    file_.blocks_.insert(file_.blocks_.end(), added.begin(), added.end());
    return absl::OkStatus();
  }

 private:
  // Neighboring raw blocks are merged, so incompressible content needs few headers and entries.
  void AddRaw(std::string_view content) {
    if (headers_.empty() || headers_.back().base != kRawBlock) {
      BeginBlock(kRawBlock);
    }
    ExtendBlock(content.size(), content);
  }
  BlockHeader& BeginBlock(uint32_t base) {
    buffer_.append(sizeof(BlockHeader), '\0');
    return headers_.emplace_back(BlockHeader{.base = base});
  }
  void ExtendBlock(size_t content_bytes, std::string_view stored) {
    headers_.back().content_bytes += CheckedOffset(content_bytes);
    headers_.back().stored_bytes += CheckedOffset(stored.size());
    buffer_.append(stored);
  }

  CompressedFile& file_;
  Reader reader_;
  compress::Compressor compressor_;
  compress::Compressor delta_compressor_{kDeltaLevel};
  compress::Backoff backoff_;
  SimilarityIndex index_;
  std::string frame_;
  Block end_;  // The end of the blocks that have been written.
  size_t written_blocks_ = 0;
  // The blocks that have yet to be written. WriteOut() copies their headers into the buffer.
  std::vector<BlockHeader> headers_;
  std::string buffer_;
};

CompressedFile::CompressedFile(File& file, uint32_t salt, size_t large_piece_bytes)
    : file_(file), salt_(salt), large_piece_bytes_(large_piece_bytes) {}
CompressedFile::~CompressedFile() = default;

Status CompressedFile::Load() {
  MS_ASSIGN_OR_RETURN(const uint64_t file_bytes, file_.Size());
  MS_ASSIGN_OR_RETURN(std::vector<Block> blocks, ReadTable(file_bytes));
  if (blocks.empty()) {
    MS_ASSIGN_OR_RETURN(blocks, ScanBlocks(file_bytes));
  }
  MutexLock lock(mu_);
  blocks_ = std::move(blocks);
  return absl::OkStatus();
}

StatusOr<std::vector<CompressedFile::Block>> CompressedFile::ReadTable(uint64_t file_bytes) const {
  // The table ends with the entry for the end of the file, whose position is that of the table.
  // Checking that first avoids a large read if the file ends with something else.
  constexpr size_t kTailBytes = sizeof(Block) + kBlockTableEndBytes;
  std::vector<Block> blocks;
  std::string table;
  MS_RETURN_IF_ERROR(
      file_.ReadAt(file_bytes - std::min(file_bytes, kTailBytes), kTailBytes, &table));
  if (table.size() != kTailBytes) {
    return blocks;
  }
  const uint64_t position = LoadLE<Block>(table.data()).position;
  const uint64_t entries = LoadLE<uint32_t>(table.data() + sizeof(Block));
  const uint64_t table_bytes = entries * sizeof(Block) + kBlockTableEndBytes;
  if (entries == 0 || position + table_bytes != file_bytes) {
    return blocks;
  }
  MS_RETURN_IF_ERROR(file_.ReadAt(position, table_bytes, &table));
  if (table.size() != table_bytes || LoadLE<uint32_t>(&table[table_bytes - 4]) !=
                                         (Crc32c({table.data(), table_bytes - 4}) ^ salt_)) {
    return blocks;
  }
  blocks.resize(entries);
  std::memcpy(blocks.data(), table.data(), entries * sizeof(Block));
  bool valid = blocks.front().offset == 0 && blocks.front().position == 0;
  for (size_t i = 1; valid && i < entries; ++i) {
    valid = IsValidBlock(std::span(blocks).first(i - 1), blocks[i - 1], blocks[i]);
  }
  return valid ? std::move(blocks) : std::vector<Block>();
}

bool CompressedFile::IsValidBlock(std::span<const Block> earlier, Block block, Block next) {
  if (next.offset <= block.offset || next.position <= block.position + sizeof(BlockHeader)) {
    return false;
  }
  const size_t content_bytes = next.offset - block.offset;
  if (block.base == kRawBlock) {
    return content_bytes <= next.position - block.position - sizeof(BlockHeader);
  }
  return content_bytes <= kBlockBytesMax &&
         (block.base == kBaseBlock ||
          (block.base < earlier.size() && earlier[block.base].base == kBaseBlock));
}

StatusOr<std::vector<CompressedFile::Block>> CompressedFile::ScanBlocks(uint64_t file_bytes) const {
  std::vector<Block> blocks;
  Block end;
  std::string window;
  for (uint64_t window_position = 0;;) {
    if (end.position + sizeof(BlockHeader) > window_position + window.size()) {
      window_position = end.position;
      MS_RETURN_IF_ERROR(file_.ReadAt(window_position, kScanBytes, &window));
    }
    const std::optional<BlockHeader> header =
        ParseBlockHeader(std::string_view(window).substr(end.position - window_position), salt_);
    if (!header) {
      break;
    }
    // A block starts inside the previous one if Truncate() has cut that one.
    const bool follows =
        header->offset <= end.offset && (blocks.empty() || header->offset > blocks.back().offset);
    // A sum that overflows is smaller than its start, which IsValidBlock() rejects.
    const uint64_t next_position = end.position + sizeof(BlockHeader) + header->stored_bytes;
    const Block block{header->offset, end.position, header->base};
    const Block next{header->offset + header->content_bytes, static_cast<uint32_t>(next_position)};
    if (!follows || next_position > file_bytes || !IsValidBlock(blocks, block, next)) {
      break;
    }
    blocks.push_back(block);
    end = next;
  }
  blocks.push_back(end);
  return blocks;
}

Status CompressedFile::Truncate(uint64_t size) {
  MS_CHECK(writer_ == nullptr && size <= this->size());
  {
    MutexLock lock(mu_);
    const auto first_dropped = std::ranges::lower_bound(blocks_, size, {}, &Block::offset);
    *first_dropped = {CheckedOffset(size), first_dropped->position};
    blocks_.erase(first_dropped + 1, blocks_.end());
  }
  return file_.Truncate(stored_bytes());
}

Status CompressedFile::Append(std::string_view bytes, std::span<const size_t> pieces) {
  if (writer_ == nullptr) {
    writer_ = std::make_unique<Writer>(*this);
  }
  const auto take = [&bytes](size_t size) {
    return std::exchange(bytes, bytes.substr(size)).substr(0, size);
  };
  for (const size_t size : pieces) {
    for (size_t left = size; left > 0; left -= std::min(left, kBlockBytesMax)) {
      MS_RETURN_IF_ERROR(
          writer_->Add(take(std::min(left, kBlockBytesMax)), size <= kBlockBytesMax));
    }
  }
  MS_CHECK(bytes.empty());
  return writer_->WriteOut();
}

Status CompressedFile::Finish() {
  writer_.reset();
  uint32_t count = 0;
  {
    MutexLock lock(mu_);
    blocks_.shrink_to_fit();
    count = CheckedOffset(blocks_.size() - 1);
  }
  return file_.WriteAt(stored_bytes(), EncodeTable(count));
}

std::string CompressedFile::EncodeTable(uint32_t count) const {
  static_assert(sizeof(Block) == 12);
  const size_t entry_bytes = (size_t{count} + 1) * sizeof(Block);
  std::string table(entry_bytes + kBlockTableEndBytes, '\0');
  {
    MutexLock lock(mu_);
    MS_CHECK_LT(size_t{count}, blocks_.size());
    std::memcpy(table.data(), blocks_.data(), count * sizeof(Block));
    StoreLE(&table[count * sizeof(Block)], Block{blocks_[count].offset, blocks_[count].position});
  }
  StoreLE(&table[entry_bytes], count + 1);
  StoreLE(&table[entry_bytes + 4], Crc32c({table.data(), entry_bytes + 4}) ^ salt_);
  return table;
}

uint64_t CompressedFile::FinishedBytes(uint32_t count) const {
  MutexLock lock(mu_);
  MS_CHECK_LT(size_t{count}, blocks_.size());
  return blocks_[count].position + (uint64_t{count} + 1) * sizeof(Block) + kBlockTableEndBytes;
}

CompressedFile::BlockRange CompressedFile::BlocksBetween(uint64_t from, uint64_t to) const {
  MutexLock lock(mu_);
  MS_CHECK_LE(to, uint64_t{blocks_.back().offset});
  const auto first = std::ranges::upper_bound(blocks_, from, {}, &Block::offset) - 1;
  const auto after = std::ranges::lower_bound(blocks_, to, {}, &Block::offset);
  return {static_cast<uint32_t>(first - blocks_.begin()),
          static_cast<uint32_t>(after - blocks_.begin())};
}

bool CompressedFile::IsCompressedBlock(uint64_t offset, size_t length) const {
  MutexLock lock(mu_);
  const auto next = std::ranges::upper_bound(blocks_, offset, {}, &Block::offset);
  if (next == blocks_.end()) {
    return false;
  }
  const Block& block = next[-1];
  return block.base != kRawBlock && block.offset == offset && next->offset == offset + length;
}

void CompressedFile::SkipRawBlocks(BlockRange* blocks) const {
  MutexLock lock(mu_);
  while (!blocks->empty() && blocks_[blocks->begin].base == kRawBlock) {
    ++blocks->begin;
  }
}

Status CompressedFile::ReadStoredBlocks(BlockRange* blocks, std::string* out) const {
  std::vector<Block> entries;  // Those of the blocks to read, and the entry after them.
  {
    MutexLock lock(mu_);
    MS_CHECK(!blocks->empty() && blocks->end < blocks_.size());
    entries.push_back(blocks_[blocks->begin]);
    while (!blocks->empty() &&
           entries.back().position - entries.front().position < kStoredReadBytes) {
      entries.push_back(blocks_[++blocks->begin]);
    }
  }
  const uint64_t from = entries.front().position;
  MS_RETURN_IF_ERROR(Reader().ReadStored(file_, from, entries.back().position, out));
  for (size_t i = 0; i + 1 < entries.size(); ++i) {
    const std::string_view stored = std::string_view(*out).substr(entries[i].position - from);
    MS_RETURN_IF_ERROR(VerifyBlock({entries[i], entries[i + 1]}, stored).status());
  }
  return absl::OkStatus();
}

StatusOr<CompressedFile::VerifiedBlock> CompressedFile::VerifyBlock(
    const std::pair<Block, Block>& bounds, std::string_view stored) const {
  const auto& [block, next] = bounds;
  if (const std::optional<BlockHeader> header = ParseBlockHeader(stored, salt_)) {
    const std::string_view frame = stored.substr(sizeof(BlockHeader), header->stored_bytes);
    // The header states more content than the table if Truncate() has cut the block.
    const bool matches_table = header->offset == block.offset && header->base == block.base &&
                               header->content_bytes >= next.offset - block.offset;
    if (matches_table && (block.base == kRawBlock || header->stored_crc == Crc32c(frame))) {
      return VerifiedBlock{frame, header->content_bytes};
    }
  }
  return DataLoss(fmt::format("does not match its checksum at offset {}", block.position));
}

std::optional<uint32_t> CompressedFile::BlocksOf(uint64_t offset,
                                                 size_t length,
                                                 std::vector<Block>* out) const {
  MS_CHECK(length > 0);
  const uint64_t end = offset + length;
  MutexLock lock(mu_);
  if (end > blocks_.back().offset) {
    return std::nullopt;
  }
  const auto first = std::ranges::upper_bound(blocks_, offset, {}, &Block::offset) - 1;
  const auto after =
      std::find_if(first, blocks_.end(), [end](const Block& block) { return block.offset >= end; });
  out->assign(first, after + 1);
  return static_cast<uint32_t>(first - blocks_.begin());
}

std::pair<CompressedFile::Block, CompressedFile::Block> CompressedFile::BlockAt(
    uint32_t number) const {
  MutexLock lock(mu_);
  MS_CHECK_LT(size_t{number} + 1, blocks_.size());
  return {blocks_[number], blocks_[number + 1]};
}

Status CompressedFile::ReadAt(uint64_t offset, size_t length, std::string* out) const {
  const uint64_t end = std::min(offset + length, size());
  if (end <= offset) {
    out->clear();
    return absl::OkStatus();
  }
  Reader reader;
  MS_ASSIGN_OR_RETURN(*out, reader.Read(*this, offset, end - offset));
  return absl::OkStatus();
}

void CompressedFile::Prefetch(uint64_t offset, size_t length) const {
  std::vector<Block> blocks;
  if (length == 0 || !BlocksOf(offset, length, &blocks)) {
    return;
  }
  const auto [from, to] = Reader::StoredRange(blocks, offset, offset + length);
  file_.Prefetch(from, to - from);
  for (const Block& block : std::span(blocks).first(blocks.size() - 1)) {
    if (block.base < kBaseBlock) {
      const auto [base, next] = BlockAt(block.base);
      file_.Prefetch(base.position, next.position - base.position);
    }
  }
}

uint64_t CompressedFile::size() const {
  MutexLock lock(mu_);
  return blocks_.back().offset;
}

uint64_t CompressedFile::stored_bytes() const {
  MutexLock lock(mu_);
  return blocks_.back().position;
}

}  // namespace mainstay::backend
