// Implements FindHotKeys() (usage_report.h). The store keeps every write until a compaction, so the hot
// keys are counted from the newest revisions. UsageSamples tells which revisions belong to which second.
#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "absl/container/flat_hash_map.h"

#include "api/admin/usage_report.h"
#include "kube/encoding.h"
#include "kube/objects.h"

namespace mainstay::api::admin {
namespace {

constexpr int64_t kHotKeysSecondsDefault = 60;
constexpr int kHotKeysDefault = 10, kHotKeysMax = 100;
// A write counts as one more toward the limit on the work for each such number of bytes in its key.
constexpr size_t kKeyBytesPerWrite = 128;
// Once this many bytes of values have been read, the writers of the remaining keys stay unknown.
constexpr size_t kWriterValueBytesMax = 4 << 20;

struct WriteTally {
  int64_t writes = 0, bytes = 0;
  int64_t last_put = 0;  // The revision of the newest put, or 0.

  void Add(const WriteTally& other) {
    writes += other.writes;
    bytes += other.bytes;
    last_put = std::max(last_put, other.last_put);
  }
};
using WriteTallies = absl::flat_hash_map<std::string, WriteTally>;

// Counts the writes to each key with a prefix, until it has examined a given number of writes.
class WriteCounter {
 public:
  WriteCounter(const mvcc::ReadView& view, std::string_view prefix, size_t writes_max)
      : view_(view), prefix_(prefix), writes_left_(writes_max) {}

  // Counts the writes between two samples, and returns the time that the counted revisions stand for.
  // That is less than the time between the samples if done() becomes true.
  StatusOr<MonoTime> Count(const UsageSamples::Total& older, const UsageSamples::Total& newer) {
    if (older.revision == newer.revision) {
      return newer.time - older.time;
    }
    const int64_t after = std::clamp(view_.compact_revision(), older.revision, newer.revision);
    compacted_ = after > older.revision;
    int64_t last = after;
    if (after < newer.revision) {
      MS_RETURN_IF_ERROR(
          view_.ForEachWrite(after + 1, newer.revision, [&](const mvcc::ReadView::Write& write) {
            partial_ = !Add(write);
            last = partial_ ? last : write.revision;
            return !partial_;
          }));
    }
    const double share =
        static_cast<double>(last - after) / static_cast<double>(newer.revision - older.revision);
    return std::chrono::duration_cast<MonoTime>((newer.time - older.time) * share);
  }

  // Returns true if no older writes can be counted.
  bool done() const { return partial_ || compacted_; }
  bool partial() const { return partial_; }
  const WriteTallies& keys() const { return keys_; }

 private:
  // Counts one write, or returns false if the limit has been reached.
  bool Add(const mvcc::ReadView::Write& write) {
    if (writes_left_ == 0) {
      return false;
    }
    writes_left_ -= std::min(writes_left_, 1 + write.key.size() / kKeyBytesPerWrite);
    if (write.key.starts_with(prefix_)) {
      keys_[std::string(write.key)].Add({1, write.bytes, write.is_delete ? 0 : write.revision});
    }
    return true;
  }

  const mvcc::ReadView& view_;
  const std::string_view prefix_;
  size_t writes_left_;
  bool partial_ = false, compacted_ = false;
  WriteTallies keys_;
};

// Returns the `limit` entries with the most writes, in that order.
std::vector<const WriteTallies::value_type*> MostWritten(const WriteTallies& tallies, int limit) {
  std::vector<const WriteTallies::value_type*> entries;
  for (const WriteTallies::value_type& entry : tallies) {
    entries.push_back(&entry);
  }
  const auto end = entries.begin() + std::min<std::ptrdiff_t>(limit, std::ssize(entries));
  std::ranges::partial_sort(entries, end, {}, [](const WriteTallies::value_type* entry) {
    return std::pair(-entry->second.writes, std::string_view(entry->first));
  });
  entries.erase(end, entries.end());
  return entries;
}

void DescribeWrites(const KeySchema& schema,
                    std::string_view key,
                    const WriteTally& tally,
                    WriteCount& to) {
  to.set_name(member::PrintablePrefix(key));
  key = key.substr(0, member::kGroupPrefixBytesMax);
  to.set_key(std::string(key));
  to.set_resource(member::PrintablePrefix(schema.ResourceOf(key)));
  to.set_writes(tally.writes);
  to.set_bytes(tally.bytes);
}

Status AddHotKeys(const KeySchema& schema,
                  const WriteTallies& keys,
                  int limit,
                  const mvcc::ReadView& view,
                  HotKeysResponse& response) {
  size_t value_bytes = 0;
  for (const auto* entry : MostWritten(keys, limit)) {
    const auto& [key, tally] = *entry;
    WriteCount& count = *response.add_keys();
    DescribeWrites(schema, key, tally, count);
    if (tally.last_put > 0 && value_bytes < kWriterValueBytesMax) {
      MS_ASSIGN_OR_RETURN(const Buffer encoded, view.Get(key, tally.last_put));
      value_bytes += encoded.size();
      if (mvcc::Record record; mvcc::DecodeRecord(encoded.view(), &record)) {
        value_bytes += kube::FramedSize(record.value).value_or(0);
        count.set_writer(member::PrintablePrefix(kube::LastManagerOf(record.value)));
      }
    }
  }
  return absl::OkStatus();
}

void AddHotGroups(const KeySchema& schema,
                  const WriteTallies& keys,
                  std::string_view prefix,
                  int limit,
                  HotKeysResponse& response) {
  WriteTally total;
  WriteTallies groups, namespaces;
  for (const auto& [key, tally] : keys) {
    total.Add(tally);
    if (const member::Subgroup group = member::SubgroupOf(schema, prefix, key); !group.is_key) {
      groups[std::string(group.prefix)].Add(tally);
    }
    if (const std::string_view name = schema.Parse(key).namespace_name; !name.empty()) {
      namespaces[std::string(name)].Add(tally);
    }
  }
  DescribeWrites(schema, prefix, total, *response.mutable_total());
  for (const auto* entry : MostWritten(groups, limit)) {
    DescribeWrites(schema, entry->first, entry->second, *response.add_groups());
  }
  for (const auto* entry : MostWritten(namespaces, limit)) {
    WriteCount& count = *response.add_namespaces();
    DescribeWrites(schema, entry->first, entry->second, count);
    count.clear_key();
  }
}

}  // namespace

StatusOr<HotKeysResponse> FindHotKeys(const HotKeysRequest& request,
                                      const mvcc::ReadView& view,
                                      const UsageSamples& samples,
                                      const Clock& clock,
                                      size_t writes_examined_max) {
  const std::chrono::seconds wanted(RequestedOr(request.window_seconds(), kHotKeysSecondsDefault,
                                                kHotKeysWindowMax / std::chrono::seconds(1)));
  const std::deque<UsageSamples::Total> seconds = samples.seconds();
  WriteCounter counter(view, request.prefix(), writes_examined_max);
  MonoTime window{0};
  // Go back second by second, so that the limit on the work cuts off the oldest writes.
  UsageSamples::Total newer{clock.Now(), view.revision()};
  for (auto older = seconds.rbegin(); older != seconds.rend() && window < wanted && !counter.done();
       ++older) {
    // A sample can be newer than the view.
    if (older->revision <= newer.revision) {
      MS_ASSIGN_OR_RETURN(const MonoTime counted, counter.Count(*older, newer));
      window += counted;
      newer = *older;
    }
  }
  HotKeysResponse response;
  response.set_revision(view.revision());
  response.set_window_millis(window / std::chrono::milliseconds(1));
  response.set_partial(counter.partial());
  const int limit = RequestedOr(request.limit(), kHotKeysDefault, kHotKeysMax);
  MS_RETURN_IF_ERROR(AddHotKeys(samples.schema(), counter.keys(), limit, view, response));
  AddHotGroups(samples.schema(), counter.keys(), request.prefix(), limit, response);
  return response;
}

}  // namespace mainstay::api::admin
