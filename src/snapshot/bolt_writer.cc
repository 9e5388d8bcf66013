#include "snapshot/bolt_writer.h"

#include <utility>

#include "common/check.h"
#include "common/coding.h"
#include "snapshot/bolt_format.h"

namespace mainstay::snapshot {
namespace {

constexpr size_t kFill = kPageBytes * 9 / 10;
constexpr size_t kElementsMax = 65534;
constexpr size_t kInlineMax = kPageBytes / 4;

template <class T>
void AppendLE(std::string* to, T v) {
  to->resize(to->size() + sizeof v);
  StoreLE(to->data() + to->size() - sizeof v, v);
}

std::string PageHeader(uint64_t id, uint16_t flags, size_t count, size_t overflow) {
  std::string out;
  AppendLE<uint64_t>(&out, id);
  AppendLE<uint16_t>(&out, flags);
  AppendLE<uint16_t>(&out, static_cast<uint16_t>(count));
  AppendLE<uint32_t>(&out, static_cast<uint32_t>(overflow));
  return out;
}

}  // namespace

void BoltWriter::BeginBucket(std::string_view name) {
  MS_CHECK(buckets_.empty() || buckets_.back().name < name);
  MS_CHECK(elements_.empty() && leaves_.empty());  // The previous bucket was ended.
  bucket_ = name;
}

void BoltWriter::Add(std::string_view key, std::string_view value) {
  Place(key, value.size());
  data_ += key;
  data_ += value;
}

void BoltWriter::AddUnread(std::string_view key, size_t value_bytes) {
  MS_CHECK(pages_ == nullptr);
  Place(key, value_bytes);
}

// Into this leaf or the next one.
void BoltWriter::Place(std::string_view key, size_t value_bytes) {
  MS_CHECK(!key.empty() && (elements_.empty() || last_key_ < key));
  const size_t size = kElementBytes + key.size() + value_bytes;
  if ((elements_.size() >= 2 && leaf_bytes_ >= kFill) ||
      (!elements_.empty() && leaf_bytes_ + size > kPageBytes) || elements_.size() == kElementsMax) {
    FlushLeaf(0);
  }
  Append(key, value_bytes);
}

void BoltWriter::Append(std::string_view key, size_t value_bytes) {
  if (elements_.empty()) {
    first_key_ = key;
  }
  last_key_ = key;
  elements_.push_back({static_cast<uint32_t>(key.size()), static_cast<uint32_t>(value_bytes)});
  leaf_bytes_ += kElementBytes + key.size() + value_bytes;
}

// Elements and data, without the page header; zeros for what is not known.
std::string BoltWriter::LeafBody(uint32_t element_flags) const {
  std::string out;
  out.reserve(leaf_bytes_);
  size_t data = 0;
  for (size_t i = 0; i < elements_.size(); ++i) {
    AppendLE<uint32_t>(&out, element_flags);
    AppendLE<uint32_t>(&out, static_cast<uint32_t>(kElementBytes * (elements_.size() - i) + data));
    AppendLE<uint32_t>(&out, elements_[i].key_bytes);
    AppendLE<uint32_t>(&out, elements_[i].value_bytes);
    data += elements_[i].key_bytes + elements_[i].value_bytes;
  }
  out += data_;
  out.resize(leaf_bytes_ - kHeaderBytes, '\0');
  return out;
}

void BoltWriter::MakePage(uint16_t flags, size_t count, size_t body_bytes, std::string_view body) {
  MS_CHECK_LE(count, kElementsMax);
  MS_CHECK(pages_ == nullptr || body.size() == body_bytes);  // Measuring gives the same layout.
  const size_t pages = (kHeaderBytes + body_bytes + kPageBytes - 1) / kPageBytes;
  if (pages_ != nullptr) {
    const size_t end = pages_->size() + pages * kPageBytes;
    *pages_ += PageHeader(next_page_, flags, count, pages - 1);
    *pages_ += body;
    pages_->resize(end, '\0');
  }
  next_page_ += pages;
}

void BoltWriter::FlushLeaf(uint32_t element_flags) {
  leaves_.push_back({first_key_, next_page_});
  MakePage(kLeafPage, elements_.size(), leaf_bytes_ - kHeaderBytes,
           pages_ != nullptr ? LeafBody(element_flags) : std::string());
  elements_.clear();
  data_.clear();
  leaf_bytes_ = kHeaderBytes;
}

uint64_t BoltWriter::BuildTree(std::vector<Child> level) {
  while (level.size() > 1) {
    std::vector<Child> above;
    for (size_t at = 0; at < level.size();) {
      size_t end = at;
      size_t bytes = kHeaderBytes;
      while (end < level.size() && end - at < kElementsMax &&
             (end - at < 2 || bytes + kElementBytes + level[end].first.size() <= kFill)) {
        bytes += kElementBytes + level[end++].first.size();
      }
      if (level.size() - end == 1) {
        // A branch needs two children: the last one takes one over, or joins this page.
        end = end - at > 2 ? end - 1 : end + 1;
      }
      const size_t count = end - at;
      std::string body;
      size_t data = 0;
      for (size_t i = 0; i < count; ++i) {
        AppendLE<uint32_t>(&body, static_cast<uint32_t>(kElementBytes * (count - i) + data));
        AppendLE<uint32_t>(&body, static_cast<uint32_t>(level[at + i].first.size()));
        AppendLE<uint64_t>(&body, level[at + i].page);
        data += level[at + i].first.size();
      }
      for (size_t i = 0; i < count; ++i) {
        body += level[at + i].first;
      }
      above.push_back({level[at].first, next_page_});
      MakePage(kBranchPage, count, body.size(), body);
      at = end;
    }
    level = std::move(above);
  }
  return level[0].page;
}

void BoltWriter::EndBucket() {
  std::string header;
  if (leaves_.empty() && leaf_bytes_ <= kInlineMax) {
    // Small enough to live in the root's leaf: root page 0, then a page image.
    AppendLE<uint64_t>(&header, 0);
    AppendLE<uint64_t>(&header, 0);
    header += PageHeader(0, kLeafPage, elements_.size(), 0);
    header += LeafBody(0);
    elements_.clear();
    data_.clear();
    leaf_bytes_ = kHeaderBytes;
  } else {
    if (!elements_.empty()) {
      FlushLeaf(0);
    }
    AppendLE<uint64_t>(&header, BuildTree(std::exchange(leaves_, {})));
    AppendLE<uint64_t>(&header, 0);
  }
  buckets_.push_back({bucket_, std::move(header)});
}

BoltWriter::Layout BoltWriter::Finish() {
  MS_CHECK(elements_.empty() && leaves_.empty());  // The last bucket was ended.
  for (const Bucket& bucket : buckets_) {
    const size_t size = kElementBytes + bucket.name.size() + bucket.header.size();
    if (!elements_.empty() && leaf_bytes_ + size > kPageBytes) {
      FlushLeaf(kBucketElement);
    }
    Append(bucket.name, bucket.header.size());
    data_ += bucket.name;
    data_ += bucket.header;
  }
  FlushLeaf(kBucketElement);
  const uint64_t root = BuildTree(std::exchange(leaves_, {}));
  return {root, next_page_};
}

std::string BoltWriter::FirstPages(const Layout& layout) {
  std::string out;
  for (uint64_t id = 0; id < 2; ++id) {
    std::string page = PageHeader(id, kMetaPage, 0, 0);
    AppendLE<uint32_t>(&page, kMagic);
    AppendLE<uint32_t>(&page, kFormatVersion);
    AppendLE<uint32_t>(&page, kPageBytes);
    AppendLE<uint32_t>(&page, 0);
    AppendLE<uint64_t>(&page, layout.root_page);
    AppendLE<uint64_t>(&page, 0);
    AppendLE<uint64_t>(&page, kNoFreelist);
    AppendLE<uint64_t>(&page, layout.pages);
    AppendLE<uint64_t>(&page, 1 - id);  // page 0 is the newer one
    AppendLE<uint64_t>(&page, Fnv1a(std::string_view(page).substr(kHeaderBytes)));
    page.resize(kPageBytes, '\0');
    out += page;
  }
  return out;
}

}  // namespace mainstay::snapshot
