#include "member/backup/inventory.h"

#include <algorithm>
#include <utility>
#include <vector>

namespace mainstay::backup {
namespace {

// Returns the position that a replay reaches if it starts at the backup `base`. Its time and revision
// are those of the last segment that records a revision, because only such a segment is known to
// hold all entries up to its time. REQUIRES: `segments` is sorted.
Label ReachOf(const Label& base, const std::vector<Label>& segments) {
  Label end = base;
  for (auto it =
           std::lower_bound(segments.begin(), segments.end(), Label{base.timeline, base.index + 1});
       it != segments.end() && it->timeline == base.timeline; ++it) {
    if (it->first > end.index + 1) {
      continue;  // Segments may overlap, so a later one can still supply the missing entries.
    }
    end.index = it->index;
    if (it->revision != 0) {
      end.time = std::max(end.time, it->time);
      end.revision = it->revision;
    }
  }
  return end;
}

// Collects the spans of one history from its readable backups.
class SpanBuilder {
 public:
  SpanBuilder(const StoredHistory& history, BackupHistory* out) : history_(history), out_(*out) {}

  // Adds the time from the backup `base` to `reach`, where the WAL after it ends. Call this for the
  // backups in their order.
  void Add(const Label& base, Label reach) {
    // An idle cluster archives no segments. Its backup lease says how long the state has lasted.
    if (const std::optional<BackupLeaseRecord>& lease = history_.lease;
        lease && lease->timeline == reach.timeline && lease->point.index == reach.index) {
      reach.time = std::max(base.time, lease->as_of);
    }
    if (base.timeline != end_.timeline || base.index > end_.index) {
      RestorableSpan& span = *out_.add_spans();
      span.set_from_ms(WholeMilliseconds(base.time));
      span.set_from_revision(base.revision);
    }
    RestorableSpan& span = *out_.mutable_spans(out_.spans_size() - 1);
    span.set_to_ms(std::max(span.to_ms(), WholeMilliseconds(reach.time)));
    span.set_to_revision(std::max(span.to_revision(), reach.revision));
    end_ = reach;
  }

 private:
  const StoredHistory& history_;
  BackupHistory& out_;
  Label end_;  // Where the last span ends.
};

BackupInfo InfoOfUnreadable(const Label& label, const Status& problem) {
  BackupInfo out = InfoOf({.label = label});
  out.set_problem(LegibleText(Message(problem)));
  return out;
}

BackupHistory HeadingOf(const StoredHistory& history) {
  BackupHistory out;
  out.set_id(HistoryName(history.id));
  out.set_description(LegibleText(DescribeHistory(history)));
  return out;
}

}  // namespace

std::string LegibleText(std::string_view text) {
  std::string out(text);
  std::ranges::replace_if(out, [](char c) { return c < ' ' || c > '~'; }, '?');
  return out;
}

BackupInfo InfoOf(const Manifest& manifest) {
  BackupInfo out;
  out.set_name(manifest.label.Text());
  out.set_time_ms(WholeMilliseconds(manifest.label.time));
  out.set_revision(manifest.label.revision);
  out.set_keys(manifest.keys);
  out.set_size_bytes(static_cast<int64_t>(manifest.packed_size));
  out.set_hash(manifest.hash);
  out.set_requested(manifest.requested);
  return out;
}

StatusOr<BackupHistory> ReadInventory(Archive archive, const StoredHistory& history) {
  MS_RETURN_IF_ERROR(history.error);
  MS_ASSIGN_OR_RETURN(const std::vector<Label> segments, archive.ListSegments({}));
  BackupHistory out = HeadingOf(history);
  SpanBuilder spans(history, &out);
  for (const Label& label : history.backups) {
    const StatusOr<Manifest> manifest = archive.ReadManifest(label);
    if (absl::IsNotFound(manifest.status())) {
      MS_ASSIGN_OR_RETURN(const std::vector<Label> remaining, archive.ListBackups());
      if (!std::ranges::binary_search(remaining, label)) {
        continue;  // The backup has expired since it was listed.
      }
    }
    if (IsBadObject(manifest.status())) {
      *out.add_backups() = InfoOfUnreadable(label, manifest.status());
      continue;
    }
    MS_RETURN_IF_ERROR(manifest.status());
    const Label reach = ReachOf(label, segments);
    BackupInfo& info = *out.add_backups() = InfoOf(*manifest);
    info.set_log_revision(reach.revision);
    spans.Add(label, reach);
  }
  return out;
}

StatusOr<BackupListing> ReadListing(Target& target,
                                    const FrameCodec& codec,
                                    const Clock& clock,
                                    const std::optional<HistoryDir>& current,
                                    bool current_only) {
  MS_ASSIGN_OR_RETURN(Catalog catalog, ReadCatalog(target, codec));
  std::ranges::stable_sort(catalog, {}, &StoredHistory::last_seen);
  BackupListing out;
  for (const StoredHistory& history : catalog) {
    BackupHistory& entry = *out.add_histories() = HeadingOf(history);
    if (history.dir == current || !current_only) {
      if (StatusOr<BackupHistory> read = ReadInventory({target, codec, history.dir}, history);
          read.ok()) {
        entry = *std::move(read);
      } else {
        entry.set_problem(LegibleText(Message(read.status())));
      }
    }
    entry.set_current(history.dir == current);
  }
  out.set_target(LegibleText(target.Describe()));
  out.set_time_ms(WholeMilliseconds(clock.WallNow()));
  return out;
}

}  // namespace mainstay::backup
