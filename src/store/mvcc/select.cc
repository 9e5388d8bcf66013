// Selects the keys of a range request from the index, and applies its filters, sort order and
// limit.
#include <algorithm>

#include "store/mvcc/store_impl.h"

namespace mainstay::mvcc {
namespace {

using Item = Selection::Item;

// The memory for each selected key, including the copies that growing and sorting make.
constexpr size_t kItemBytes = 32, kItemWithValueBytes = 96;
// A selection of up to this many keys is not charged, because each thread builds one at a time.
constexpr size_t kUnchargedItemsMax = 16 << 10;

bool Keep(const RangeRequest& r, const KeyVersion& v) {
  return !(r.max_mod_revision != 0 && v.mod > r.max_mod_revision) &&
         !(r.min_mod_revision != 0 && v.mod < r.min_mod_revision) &&
         !(r.max_create_revision != 0 && v.create > r.max_create_revision) &&
         !(r.min_create_revision != 0 && v.create < r.min_create_revision);
}

template <class F>
void SortBy(std::vector<Item>* items, bool descend, F field) {
  std::stable_sort(items->begin(), items->end(), [&](const Item& a, const Item& b) {
    return descend ? field(b) < field(a) : field(a) < field(b);
  });
}

Status SortItems(const RangeRequest& request, const RecordReader& read, std::vector<Item>* items) {
  const bool descend = request.sort_order == SortOrder::kDescend;
  switch (request.sort_target) {
    case SortTarget::kKey:
      if (descend) {
        std::reverse(items->begin(), items->end());
      }
      break;
    case SortTarget::kVersion:
      SortBy(items, descend, [](const Item& i) { return i.version->Unpack().version; });
      break;
    case SortTarget::kCreate:
      SortBy(items, descend, [](const Item& i) { return i.version->Unpack().create; });
      break;
    case SortTarget::kMod:
      SortBy(items, descend, [](const Item& i) { return i.version->mod; });
      break;
    case SortTarget::kValue: {
      struct Valued {
        Item item;
        Buffer record;
        std::string_view value;
      };
      std::vector<Valued> valued;
      valued.reserve(items->size());
      for (const Item& item : *items) {
        MS_ASSIGN_OR_RETURN(Buffer record, read(*item.version));
        Record fields;
        if (!DecodeRecord(record.view(), &fields)) {
          return DataLoss("store: a record does not decode");
        }
        valued.push_back({item, std::move(record), fields.value});
      }
      std::stable_sort(valued.begin(), valued.end(), [&](const Valued& a, const Valued& b) {
        return descend ? b.value < a.value : a.value < b.value;
      });
      for (size_t i = 0; i < valued.size(); ++i) {
        (*items)[i] = valued[i].item;
      }
      break;
    }
  }
  return absl::OkStatus();
}

// Appends `item` if it passes the filters of `request`. Pays for more memory before allocating it.
Status AddItem(const RangeRequest& request,
               Item item,
               const WorkControl& control,
               std::vector<Item>* items) {
  if (request.has_filters() && !Keep(request, item.version->Unpack())) {
    return absl::OkStatus();
  }
  if (items->size() == items->capacity() && items->size() >= kUnchargedItemsMax) {
    const size_t more = items->size() / 4;
    MS_RETURN_IF_ERROR(control.Check(
        more * (request.sort_target == SortTarget::kValue ? kItemWithValueBytes : kItemBytes)));
    items->reserve(items->size() + more);
  }
  items->push_back(item);
  return absl::OkStatus();
}

}  // namespace

StatusOr<int64_t> CountAt(const PublishedState& version,
                          KeyRange range,
                          int64_t revision,
                          const WorkControl& control) {
  int64_t count = CountLive(version, range);
  if (version.CountsApply(revision)) {
    return count;
  }
  const Revision at = version.ReadPoint(revision);
  size_t visited = 0;
  TreeCursor cursor(version.root);
  for (cursor.Seek(range.key);
       cursor.Valid() && (range.open_ended() || cursor.record()->key() < range.end);
       cursor.NextChangedFrom(at.main)) {
    count += (cursor.record()->LiveUpTo(at) != nullptr ? 1 : 0) - (cursor.record()->live() ? 1 : 0);
    if (++visited % kKeysPerCheck == 0) {
      MS_RETURN_IF_ERROR(control.Check());
    }
  }
  return count;
}

StatusOr<Selection> Select(const PublishedState& version,
                           const RangeRequest& request,
                           const RecordReader& read,
                           const WorkControl& control) {
  Selection out;
  const KeyRange range{request.key, request.range_end};
  const bool newest = version.CountsApply(request.revision);
  const Revision at = version.ReadPoint(request.revision);
  const size_t scan_max = request.count_only ? 0
                          : request.sorts() || request.limit <= 0
                              ? SIZE_MAX
                              : static_cast<size_t>(request.limit) + 1;
  if (range.single()) {
    const KeyRecord* record = FindKey(version.root, request.key);
    if (const VersionInfo* v = record != nullptr ? record->LiveUpTo(at) : nullptr; v != nullptr) {
      out.count = 1;
      if (scan_max > 0) {
        MS_RETURN_IF_ERROR(AddItem(request, {record, v}, control, &out.items));
      }
    }
  } else {
    MS_ASSIGN_OR_RETURN(out.count, CountAt(version, range, request.revision, control));
    size_t visited = 0;
    TreeCursor cursor(version.root);
    for (cursor.Seek(range.key); cursor.Valid() && out.items.size() < scan_max; cursor.Next()) {
      if (++visited % kKeysPerCheck == 0) {
        MS_RETURN_IF_ERROR(control.Check());
      }
      if (newest && !cursor.SkipDeleted()) {
        break;
      }
      const KeyRecord* record = cursor.record();
      if (!range.open_ended() && record->key() >= range.end) {
        break;
      }
      if (const VersionInfo* v = record->LiveUpTo(at)) {
        MS_RETURN_IF_ERROR(AddItem(request, {record, v}, control, &out.items));
      }
    }
  }
  if (request.sorts() && out.items.size() > 1) {
    MS_RETURN_IF_ERROR(SortItems(request, read, &out.items));
  }
  if (request.limit > 0 && out.items.size() > static_cast<size_t>(request.limit)) {
    out.items.resize(static_cast<size_t>(request.limit));
    out.more = true;
  }
  return out;
}

Record KeyFields(const Item& item) {
  const KeyVersion v = item.version->Unpack();
  return {item.key->key(), "", v.create, v.mod, v.version, LeaseId(v.lease)};
}

Buffer WithoutValue(const Selection::Item& item) {
  const Record fields = KeyFields(item);
  MutableBuffer out(EncodedSize(fields));
  EncodeRecord(fields, out.data());
  const size_t size = out.size();
  return std::move(out).Finish(size);
}

}  // namespace mainstay::mvcc
