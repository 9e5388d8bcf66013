#include "history/past_reader.h"

#include <utility>

#include "fmt/format.h"

#include "history/backups.h"

namespace mainstay::history {

PastReader::PastReader(const Cluster& cluster, Sources sources)
    : cluster_(cluster), sources_(std::move(sources)) {}

PastReader::~PastReader() = default;

StatusOr<bool> PastReader::ReadsNamedLineage() const {
  MS_ASSIGN_OR_RETURN(const backup::LineageFilter filter, sources_.filter);
  return filter.lineage.has_value();
}

StatusOr<Backups*> PastReader::OpenBackups() {
  if (backups_ == nullptr) {
    MS_ASSIGN_OR_RETURN(backups_, Backups::Open(cluster_, sources_, /*any_lineage=*/true));
  }
  return backups_.get();
}

StatusOr<PastRange> PastReader::ReadInBackups(
    const StateReader& read,
    const When& when,
    int64_t awaited_revision,
    const std::function<Status(int64_t revision)>& check) {
  MS_ASSIGN_OR_RETURN(Backups* const backups, OpenBackups());
  MS_RETURN_IF_ERROR(backups->AwaitRevision(awaited_revision));
  backup::Moment moment{.revision = when.revision};
  if (when.time_ms) {
    moment.time = EndOfMillisecond(*when.time_ms);
  }
  PastRange out;
  const auto checked_read = [&](const RangeReader& store, int64_t revision) -> Status {
    MS_RETURN_IF_ERROR(check ? check(revision) : absl::OkStatus());
    out.revision = revision;
    return read(store, revision);
  };
  MS_ASSIGN_OR_RETURN(out.era, backups->ReadAt(moment, when.era, checked_read));
  out.source = backups->DescribeLastRead();
  return out;
}

StatusOr<PastRange> PastReader::Range(pb::RangeRequest request,
                                      const When& when,
                                      const RangeReader& live) {
  pb::RangeResponse response;
  const auto read = [&](const RangeReader& store, int64_t revision) -> Status {
    request.set_revision(revision);
    MS_ASSIGN_OR_RETURN(response, store(request));
    if (response.more() && response.count() == 0) {
      pb::RangeRequest count = request;
      count.set_count_only(true);
      MS_ASSIGN_OR_RETURN(const pb::RangeResponse counted, store(count));
      response.set_count(counted.count());
    }
    return absl::OkStatus();
  };
  MS_ASSIGN_OR_RETURN(PastRange out, Read(when, read, live));
  out.response = std::move(response);
  return out;
}

StatusOr<PastRange> PastReader::Read(const When& when,
                                     const StateReader& read,
                                     const RangeReader& live) {
  MS_ASSIGN_OR_RETURN(KeyHistoryResponse now, cluster_.Describe());
  MS_ASSIGN_OR_RETURN(const bool named_lineage, ReadsNamedLineage());
  When fixed = when.CountedFrom(now.time_ms());
  if (named_lineage || when.era > 0) {
    return ReadInBackups(read, fixed, 0);
  }
  const StatusOr<int64_t> revision = when.time_ms        ? cluster_.RevisionAt(*when.time_ms)
                                     : when.revision > 0 ? when.revision
                                                         : now.revision();
  Status failure = revision.status();
  if (revision.ok()) {
    fixed = {.revision = *revision};
    if (*revision >= now.compact_revision()) {
      failure = read(live ? live : cluster_.reader(), *revision);
      if (failure.ok()) {
        return PastRange{.revision = *revision, .source = kStoreHistory};
      }
    }
  }
  MS_RETURN_IF_ERROR(IsBeyondHistory(failure) ? absl::OkStatus() : failure);
  if (!failure.ok()) {  // A compaction may have happened meanwhile.
    MS_ASSIGN_OR_RETURN(now, cluster_.Describe());
  }
  if (revision.ok() && *revision >= now.compact_revision()) {
    return failure;
  }
  // If the cluster has a revision and doubts its time, its own WAL knows no better. A shadow's
  // does, because a shadow forgets its times when it loads a snapshot.
  const auto check = [&](int64_t found) {
    const backup::StoredLineage& source = backups_->last_read();
    const bool is_own_wal = &source == &backups_->lineage() && !source.is_shadow();
    // A wrong clock can date the compaction after a time that the backups can still locate.
    const bool seems_compacted = absl::IsOutOfRange(failure) && now.compact_revision() > 1;
    return is_own_wal && !seems_compacted && found > now.compact_revision() ? failure
                                                                            : absl::OkStatus();
  };
  StatusOr<PastRange> archived =
      ReadInBackups(read, fixed, revision.value_or(now.compact_revision()), check);
  if (archived.ok() || OriginalMessage(archived.status()) == OriginalMessage(failure)) {
    return archived;
  }
  if (absl::IsNotFound(archived.status()) && now.compact_revision() <= 1) {
    return failure;  // There are no backups, and the cluster has forgotten nothing.
  }
  std::string why = revision.ok() ? fmt::format("revision {} has been compacted", *revision)
                                  : std::string(Message(failure));
  why += why.ends_with('.') ? " Also, " : "; ";
  return Annotate(absl::StatusCode::kFailedPrecondition, archived.status(), why);
}

}  // namespace mainstay::history
