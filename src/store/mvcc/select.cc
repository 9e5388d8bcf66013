// Selects the keys of a range request from the index, and applies its filters, sort order and
// limit.
#include <algorithm>
#include <span>
#include <utility>
#include <vector>

#include "base/common/check.h"
#include "store/mvcc/store_impl.h"

namespace mainstay::mvcc {
namespace {

using SelectedKeys = std::vector<const KeyRecord*>;

// The memory for each selected key, including the copies that growing and sorting make.
constexpr size_t kItemBytes = 32, kItemWithValueBytes = 96;
// A selection of up to this many keys is not charged, because each thread builds one at a time.
constexpr size_t kUnchargedItemsMax = 16 << 10;
// A sort by value reads this many key-values at a time.
constexpr size_t kValuesPerRead = 1024;

bool Keep(const RangeRequest& r, const KeyVersion& v) {
  return !(r.max_mod_revision != 0 && v.mod > r.max_mod_revision) &&
         !(r.min_mod_revision != 0 && v.mod < r.min_mod_revision) &&
         !(r.max_create_revision != 0 && v.create > r.max_create_revision) &&
         !(r.min_create_revision != 0 && v.create < r.min_create_revision);
}

// The field by which a key is sorted, and the key's position in key order.
template <class Field>
using SortFields = std::vector<std::pair<Field, size_t>>;

// Sorts `keys` by their `fields`, and keeps ties in key order. The keys beyond the request's limit are
// left in any order.
template <class Field>
void SortByFields(const RangeRequest& request, SortFields<Field> fields, SelectedKeys* keys) {
  const bool descend = request.sort_order == SortOrder::kDescend;
  const auto precedes = [descend](const auto& a, const auto& b) {
    const auto order = descend ? b.first <=> a.first : a.first <=> b.first;
    return order != 0 ? order < 0 : a.second < b.second;
  };
  const auto end = request.limit > 0 && request.limit < std::ssize(fields)
                       ? fields.begin() + request.limit
                       : fields.end();
  std::nth_element(fields.begin(), end, fields.end(), precedes);
  std::sort(fields.begin(), end, precedes);
  SelectedKeys sorted(keys->size());
  std::ranges::transform(fields, sorted.begin(),
                         [keys](const auto& field) { return (*keys)[field.second]; });
  *keys = std::move(sorted);
}

// Returns one `field` of the versions that `keys` have at `point`.
template <class Field>
SortFields<Field> FieldsOf(const SelectedKeys& keys, Revision point, Field KeyVersion::* field) {
  SortFields<Field> fields;
  fields.reserve(keys.size());
  for (const KeyRecord* key : keys) {
    fields.emplace_back(ItemAt(key, point).version.*field, fields.size());
  }
  return fields;
}

Status SortByValue(const RangeRequest& request,
                   Revision point,
                   const RecordReader& read,
                   SelectedKeys* keys) {
  // In the order of the value log, neighbors share their system call and their base block.
  SortFields<uint64_t> addresses = FieldsOf(*keys, point, &KeyVersion::address);
  std::ranges::sort(addresses);
  std::vector<Buffer> records(keys->size());
  SortFields<std::string_view> values;
  values.reserve(keys->size());
  std::vector<RangeItem> items;
  while (values.size() < keys->size()) {
    const size_t first = values.size();
    const size_t end = std::min(first + kValuesPerRead, keys->size());
    items.clear();
    for (size_t i = first; i < end; ++i) {
      items.push_back(ItemAt((*keys)[addresses[i].second], point));
    }
    MS_RETURN_IF_ERROR(read(items, std::span(records).subspan(first, items.size())));
    for (size_t i = first; i < end; ++i) {
      Record fields;
      if (!DecodeRecord(records[i].view(), &fields)) {
        return DataLoss("store: a record does not decode");
      }
      values.emplace_back(fields.value, addresses[i].second);
    }
  }
  SortByFields(request, std::move(values), keys);
  return absl::OkStatus();
}

Status SortKeys(const RangeRequest& request,
                Revision point,
                const RecordReader& read,
                SelectedKeys* keys) {
  switch (request.sort_target) {
    case SortTarget::kKey:
      if (request.sort_order == SortOrder::kDescend) {
        std::reverse(keys->begin(), keys->end());
      }
      break;
    case SortTarget::kVersion:
      SortByFields(request, FieldsOf(*keys, point, &KeyVersion::version), keys);
      break;
    case SortTarget::kCreate:
      SortByFields(request, FieldsOf(*keys, point, &KeyVersion::create), keys);
      break;
    case SortTarget::kMod:
      SortByFields(request, FieldsOf(*keys, point, &KeyVersion::mod), keys);
      break;
    case SortTarget::kValue:
      return SortByValue(request, point, read, keys);
  }
  return absl::OkStatus();
}

// Appends the key of `item` if it passes the filters of `request`. Pays for more memory before allocating
// it.
Status AddItem(const RangeRequest& request,
               const RangeItem& item,
               const WorkControl& control,
               SelectedKeys* keys) {
  if (request.has_filters() && !Keep(request, item.version)) {
    return absl::OkStatus();
  }
  if (keys->size() == keys->capacity() && keys->size() >= kUnchargedItemsMax) {
    const size_t more = keys->size() / 4;
    MS_RETURN_IF_ERROR(control.Check(
        more * (request.sort_target == SortTarget::kValue ? kItemWithValueBytes : kItemBytes)));
    keys->reserve(keys->size() + more);
  }
  keys->push_back(item.key);
  return absl::OkStatus();
}

}  // namespace

RangeItem ItemAt(const KeyRecord* key, Revision point) {
  const std::optional<KeyVersion> version = key != nullptr ? key->LiveUpTo(point) : std::nullopt;
  MS_CHECK_MSG(version.has_value(), "a compaction has removed what a reader holds");
  return {key, *version};
}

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
    count += (cursor.record()->LiveUpTo(at) ? 1 : 0) - (cursor.record()->live() ? 1 : 0);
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
    if (const auto v = record != nullptr ? record->LiveUpTo(at) : std::nullopt) {
      out.count = 1;
      if (scan_max > 0) {
        MS_RETURN_IF_ERROR(AddItem(request, {record, *v}, control, &out.keys));
      }
    }
  } else {
    MS_ASSIGN_OR_RETURN(out.count, CountAt(version, range, request.revision, control));
    size_t visited = 0;
    TreeCursor cursor(version.root);
    for (cursor.Seek(range.key); cursor.Valid() && out.keys.size() < scan_max; cursor.Next()) {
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
      if (const std::optional<KeyVersion> v = record->LiveUpTo(at)) {
        MS_RETURN_IF_ERROR(AddItem(request, {record, *v}, control, &out.keys));
      }
    }
  }
  if (request.sorts() && out.keys.size() > 1) {
    MS_RETURN_IF_ERROR(SortKeys(request, at, read, &out.keys));
  }
  if (request.limit > 0 && out.keys.size() > static_cast<size_t>(request.limit)) {
    out.keys.resize(static_cast<size_t>(request.limit));
    out.more = true;
  }
  return out;
}

Record KeyFields(const RangeItem& item) {
  const KeyVersion& v = item.version;
  return {item.key->key(), "", v.create, v.mod, v.version, LeaseId(v.lease)};
}

Buffer WithoutValue(const RangeItem& item) {
  const Record fields = KeyFields(item);
  MutableBuffer out(EncodedSize(fields));
  EncodeRecord(fields, out.data());
  const size_t size = out.size();
  return std::move(out).Finish(size);
}

}  // namespace mainstay::mvcc
