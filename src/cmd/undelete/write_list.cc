#include "cmd/undelete/write_list.h"

#include <algorithm>
#include <iterator>
#include <map>
#include <optional>
#include <ranges>
#include <set>
#include <span>
#include <string>
#include <utility>

#include "fmt/format.h"

#include "backup/format/retention.h"
#include "cmd/undelete/backups.h"
#include "member/space/prefix_usage.h"
#include "store/mvcc/key_history.h"

namespace mainstay::undelete {
namespace {

constexpr int kListAttemptsMax = 4;
constexpr size_t kSamplesMax = 3;
constexpr int kCappedRowsMax = 10;

class WriteSearch {
 public:
  WriteSearch(PastReader& past, const WriteQuery& query)
      : past_(past), cluster_(past.cluster()), query_(query) {}

  // Returns OutOfRange if a compaction overtakes the search.
  StatusOr<WriteList> Run() {
    MS_ASSIGN_OR_RETURN(out_.history, cluster_.Describe());
    out_.history.clear_revisions();
    out_.history.clear_missing();
    out_.history.clear_more();
    after_ = std::max<int64_t>(query_.after.revision, 1);
    since_ms_ = query_.after.CountedFrom(out_.history.time_ms()).time_ms.value_or(0);
    until_ = query_.until > 0 ? query_.until : INT64_MAX;
    MS_ASSIGN_OR_RETURN(const bool other_lineage, past_.ReadsOtherLineage(out_.history));
    if (other_lineage) {
      MS_ASSIGN_OR_RETURN(backups_, past_.OpenBackups());
      until_ = std::min(until_, backups_->lineage().highest_revision);
      out_.history.set_history_id(backups_->lineage().id);
    } else {
      MS_RETURN_IF_ERROR(ReadCluster());
    }
    if (const Status status = IsDone() ? absl::OkStatus() : ReadBackups(); !status.ok()) {
      // A replay that has failed halfway would leave a hole in the list.
      rows_.erase(rows_.begin(), rows_.lower_bound({until_ + 1, ""}));
      AddOldest();
      out_.failure =
          Annotate(absl::StatusCode::kFailedPrecondition, status,
                   fmt::format("the history before revision {} has been compacted; ", until_));
    }
    Finish();
    return std::move(out_);
  }

 private:
  struct Write {
    mvccpb::Event event;
    KeyRevision row;
  };

  bool is_key() const { return query_.selection.kind == Selection::Kind::kKey; }
  bool IsDone() const { return until_ <= after_ || rows_.size() >= query_.limit; }
  bool IsTooOld(const KeyRevision& row) const {
    return row.revision() <= after_ || (row.time_ms() != 0 && row.time_ms() <= since_ms_);
  }

  void Add(const mvccpb::Event& event, KeyRevision row) {
    if (oldest_ && oldest_->row.revision() == row.revision()) {
      if (row.cause().empty()) {
        row = oldest_->row;  // The cluster may know the writer.
      }
      oldest_.reset();
    }
    row.set_key(event.kv().key());
    if (row.revision() > until_ || IsTooOld(row) || (query_.only_deletes && !row.deleted())) {
      return;
    }
    const Listing listing = query_.describe(event, row);
    const ChangeLog::Position position{event.kv().mod_revision(), event.kv().key()};
    if (listing != Listing::kHidden) {
      rows_[position] = std::move(row);
    }
    if (listing == Listing::kSampled && samples_.insert(position).second &&
        samples_.size() > kSamplesMax) {
      rows_.erase(samples_.extract(samples_.begin()).value());
      out_.has_more_samples = true;
    }
    if (listing == Listing::kCapped) {
      CapRowsLike(rows_[position]);
    }
    if (rows_.size() > query_.limit + 1) {
      rows_.erase(rows_.begin());
    }
  }

  // Drops the oldest row with the key and the manager of `added`, if there are too many of them.
  void CapRowsLike(const KeyRevision& added) {
    const auto is_alike = [&](const auto& listed) {
      return listed.second.key() == added.key() && listed.second.manager() == added.manager();
    };
    if (std::ranges::count_if(rows_, is_alike) > kCappedRowsMax) {
      rows_.erase(std::ranges::find_if(rows_, is_alike));
      out_.has_busy_keys = true;
    }
  }

  // Lists `oldest_` without the version before it.
  void AddOldest() {
    if (const std::optional<Write> write = std::exchange(oldest_, std::nullopt)) {
      Add(write->event, write->row);
    }
  }

  void Finish() {
    KeyHistoryResponse& history = out_.history;
    if (rows_.size() > query_.limit) {
      const int64_t cut = rows_.extract(rows_.begin()).key().first;
      const int64_t last = rows_.begin()->first.first;
      history.set_more(true);
      history.add_notes(
          cut == last
              ? fmt::format("Revision {} has more writes. Raise --limit to list them.", last)
              : fmt::format("There are older revisions. Add --until={} to list them.", last - 1));
    } else if (until_ > after_ && out_.failure.ok()) {
      history.set_more(true);
      history.add_notes(
          fmt::format("Older revisions were not searched. Add --until={} to go on, or raise --{}.",
                      until_, IsDone() ? "limit" : "search-for"));
    }
    for (auto& [position, row] : rows_ | std::views::reverse) {
      *history.add_revisions() = std::move(row);
    }
  }

  // ---- The cluster

  Status ReadCluster() {
    if (query_.after.revision > out_.history.revision()) {
      return InvalidArgument(
          fmt::format("--since is after the current revision {}", out_.history.revision()));
    }
    if (since_ms_ != 0) {
      const StatusOr<int64_t> revision = cluster_.RevisionAt(since_ms_);
      MS_RETURN_IF_ERROR(IsBeyondHistory(revision.status()) ? absl::OkStatus() : revision.status());
      after_ = revision.value_or(after_);
      since_ms_ = revision.ok() ? 0 : since_ms_;
    }
    until_ = std::min(until_, out_.history.revision());
    MS_RETURN_IF_ERROR(is_key() ? ReadRetainedVersions() : ReadRetainedEvents());
    until_ = std::min(until_, out_.history.compact_revision());
    return absl::OkStatus();
  }

  Status CheckNotOvertaken(const KeyHistoryResponse& response) const {
    return response.compact_revision() == out_.history.compact_revision()
               ? absl::OkStatus()
               : absl::OutOfRangeError("the history was compacted while it was read; try again");
  }

  Status ReadRetainedVersions() {
    KeyHistoryRequest request;
    request.set_key(query_.selection.name);
    request.set_only_deletes(query_.only_deletes);
    request.set_serializable(cluster_.serializable());
    for (bool more = true; more && until_ > after_;) {
      request.set_max_revision(until_);
      MS_ASSIGN_OR_RETURN(const auto page, cluster_.Ask<KeyHistoryResponse>(request));
      MS_RETURN_IF_ERROR(CheckNotOvertaken(page));
      if (!page.missing().empty()) {
        *out_.history.mutable_missing() = page.missing();
      }
      for (const KeyRevision& row : page.revisions()) {
        MS_ASSIGN_OR_RETURN(const mvccpb::Event event, FetchEvent(row));
        if (row.revision() <= page.compact_revision() && !KnowsPrevious(event)) {
          oldest_ = Write{event, row};
          until_ = IsTooOld(row) ? 0 : row.revision();
          return absl::OkStatus();
        }
        Add(event, row);
        until_ = std::min(until_, row.revision()) - 1;
        if (rows_.size() > query_.limit) {
          return absl::OkStatus();
        }
      }
      more = page.more() && !page.revisions().empty();
    }
    return absl::OkStatus();
  }

  StatusOr<mvccpb::Event> FetchEvent(const KeyRevision& row) const {
    mvccpb::Event event;
    pb::RangeRequest request;
    request.set_key(query_.selection.name);
    if (row.deleted()) {
      event.set_type(mvccpb::Event::DELETE);
      event.mutable_kv()->set_key(request.key());
      event.mutable_kv()->set_mod_revision(row.revision());
    } else {
      request.set_revision(row.read_revision());
      MS_ASSIGN_OR_RETURN(const pb::RangeResponse written, cluster_.Range(request));
      if (written.kvs().empty() || written.kvs(0).mod_revision() != row.revision()) {
        return Unavailable("the members disagree about the key's history; check --endpoints");
      }
      *event.mutable_kv() = written.kvs(0);
    }
    if (row.revision() > out_.history.compact_revision()) {
      request.set_revision(row.revision() - 1);
      MS_ASSIGN_OR_RETURN(const pb::RangeResponse replaced, cluster_.Range(request));
      if (!replaced.kvs().empty()) {
        *event.mutable_prev_kv() = replaced.kvs(0);
      }
    }
    return event;
  }

  Status ReadRetainedEvents() {
    const auto add = [this](const mvccpb::Event& event) {
      if (query_.selection.Contains(event.kv().key())) {
        Add(event, RowOf(event));
      }
      return absl::OkStatus();
    };
    MS_RETURN_IF_ERROR(cluster_.ReadEvents(
        query_.selection, std::max(after_, out_.history.compact_revision()), until_, add));
    // Events have neither a time nor a writer, so ask for those of the rows that are left.
    for (auto& [position, row] : rows_) {
      MS_ASSIGN_OR_RETURN(const auto found, cluster_.LastWrite(row.key(), row.revision()));
      MS_RETURN_IF_ERROR(CheckNotOvertaken(found));
      if (!found.revisions().empty()) {
        row.MergeFrom(found.revisions(0));
      }
      after_ = IsTooOld(row) ? row.revision() : after_;
    }
    rows_.erase(rows_.begin(), rows_.lower_bound({after_ + 1, ""}));
    return absl::OkStatus();
  }

  // ---- The backups

  Status ReadBackups() {
    if (query_.patience.count() == 0) {
      return absl::CancelledError("--search-for=0 leaves the backups out");
    }
    if (backups_ == nullptr) {
      MS_ASSIGN_OR_RETURN(backups_, past_.OpenBackups());
      MS_RETURN_IF_ERROR(backups_->AwaitRevision(until_));
    }
    // A directory without a lineage ID can hold backups from before a restore.
    std::span<const backup::Label> labels = backups_->lineage().backups;
    for (size_t i = labels.size(); i-- > 1;) {
      if (backup::WentBack(labels[i - 1], labels[i])) {
        labels = labels.subspan(i);
        break;
      }
    }
    const MonoTime start = cluster_.Now();
    do {
      const auto next = std::ranges::lower_bound(labels, until_, {}, &backup::Label::revision);
      MS_RETURN_IF_ERROR(ReadBetween(next == labels.begin() ? nullptr : &*std::prev(next),
                                     next == labels.end() ? nullptr : &*next));
    } while (!IsDone() && cluster_.Now() - start < query_.patience);
    return absl::OkStatus();
  }

  // Adds the writes from `base` to `until_`, and lowers `until_`. `base` is the last full backup
  // before that revision, and `next` follows it. Either may be null.
  Status ReadBetween(const backup::Label* base, const backup::Label* next) {
    const WallTime since = EndOfMillisecond(since_ms_);
    if (next != nullptr && next->time <= since) {
      until_ = 0;
      return absl::OkStatus();
    }
    int64_t reached = 0;
    std::optional<Write> in_base;
    const auto on_revision = [&](const mvcc::ReadView& view, WallTime time,
                                 const mvcc::WriteOrigin* origin) -> Status {
      if (const int64_t before = std::exchange(reached, view.revision()); before != 0) {
        // `time` is an upper bound even if the request has none of its own.
        after_ = time <= since ? reached : after_;
        return AddWritesOf(view, before, origin);
      }
      MS_ASSIGN_OR_RETURN(in_base, KeptVersion(view, reached));
      return absl::OkStatus();
    };
    if (base != nullptr) {
      const Status status = backups_->Inspect({.backup = *base, .revision = until_}, {on_revision});
      // OutOfRange after the backup was read means that the archived WAL ends early.
      MS_RETURN_IF_ERROR(absl::IsOutOfRange(status) && reached > 0 ? absl::OkStatus() : status);
    }
    if (reached < until_) {
      MS_ASSIGN_OR_RETURN(const int64_t gap_end, FillGap(reached, next));
      if (gap_end > std::max(reached, after_)) {
        out_.has_gap = true;
        out_.history.add_notes(
            base == nullptr
                ? fmt::format("Earlier writes are unknown: {}.", backups_->DescribeStart())
                : fmt::format(
                      "The archived WAL lacks revisions {} to {}, so writes may be missing there.",
                      reached + 1, gap_end));
      }
    }
    AddOldest();
    oldest_ = std::move(in_base);
    const bool ends = base == nullptr || base->time <= since;
    // A key's mod revision tells which backups have no write to it.
    until_ = ends ? 0 : oldest_ ? oldest_->row.revision() : base->revision;
    return absl::OkStatus();
  }

  // Adds the writes from `reached` to `until_` that the full backup `next` retains. Returns the
  // last revision that is still missing.
  StatusOr<int64_t> FillGap(int64_t reached, const backup::Label* next) {
    if (next == nullptr) {
      return until_;
    }
    MS_ASSIGN_OR_RETURN(const int64_t compacted, backups_->CompactRevisionOf(*next));
    if (compacted >= until_ && (oldest_ || !is_key())) {
      return until_;
    }
    const auto on_end = [&](const mvcc::ReadView& view) -> Status {
      MS_RETURN_IF_ERROR(AddWritesOf(view, reached, nullptr));
      MS_ASSIGN_OR_RETURN(const std::optional<Write> kept, KeptVersion(view, compacted));
      if (kept && kept->row.revision() > reached) {
        Add(kept->event, kept->row);
      }
      return absl::OkStatus();
    };
    MS_RETURN_IF_ERROR(
        backups_->Inspect({.backup = *next, .backup_only = true}, {.on_end = on_end}));
    return std::min(compacted, until_);
  }

  // Returns the selected key's version at `revision`, or nullopt if there is none.
  StatusOr<std::optional<Write>> KeptVersion(const mvcc::ReadView& view, int64_t revision) const {
    mvccpb::Event event;
    if (is_key()) {
      MS_ASSIGN_OR_RETURN(*event.mutable_kv(), VersionIn(view, query_.selection.name, revision));
    }
    return event.kv().version() == 0 ? std::nullopt
                                     : std::optional(Write{event, ArchivedRow(event, nullptr)});
  }

  // Adds the writes that `view` retains after the revision `before`. If `origin` is not null, they
  // are those of one request.
  Status AddWritesOf(const mvcc::ReadView& view, int64_t before, const mvcc::WriteOrigin* origin) {
    const int64_t first = std::max({before, after_, view.compact_revision()}) + 1;
    const int64_t last = std::min(view.revision(), until_);
    Status status;
    int64_t changes = 0;
    const auto add = [&](const mvcc::ReadView::Write& write) {
      ++changes;
      if (query_.selection.Contains(write.key)) {
        const StatusOr<mvccpb::Event> event = EventOf(view, write);
        if (status = event.status(); status.ok()) {
          Add(*event, ArchivedRow(*event, origin));
        }
      }
      return status.ok();
    };
    MS_RETURN_IF_ERROR(first > last ? absl::OkStatus() : view.ForEachWrite(first, last, add));
    for (auto row = rows_.lower_bound({last, ""});
         origin != nullptr && row != rows_.end() && row->first.first == last; ++row) {
      row->second.set_changes(changes);
    }
    return status;
  }

  KeyRevision ArchivedRow(const mvccpb::Event& event, const mvcc::WriteOrigin* origin) const {
    KeyRevision row = RowOf(event);
    if (origin == nullptr) {
      row.set_unknown_reason("A full backup records neither the time nor the writer.");
      return row;
    }
    row.set_cause(mvcc::WriteCauseName(origin->cause));
    row.set_time_ms(origin->time_ms);
    row.set_user(member::PrintablePrefix(origin->user));
    row.set_user_from_certificate(origin->user_from_certificate);
    row.set_client_address(member::PrintablePrefix(origin->client_address));
    if (origin->proposer != 0) {
      row.set_member(member::PrintablePrefix(backups_->MemberName(origin->proposer)));
    } else {
      row.set_unknown_reason(mvcc::kProposedByEtcdReason);
    }
    return row;
  }

  PastReader& past_;
  const Cluster& cluster_;
  const WriteQuery& query_;
  Backups* backups_ = nullptr;
  // The revisions after `after_` and up to `until_` remain to be searched.
  int64_t after_ = 0, until_ = 0;
  int64_t since_ms_ = 0;  // The time of `query_.after` if its revision is unknown, or else 0.
  // The key's write at `until_`, if that is known but the version before it is not. It is held
  // back, because the next backup probably has both.
  std::optional<Write> oldest_;
  std::map<ChangeLog::Position, KeyRevision> rows_;
  std::set<ChangeLog::Position> samples_;
  WriteList out_;
};

}  // namespace

KeyRevision RowOf(const mvccpb::Event& write) {
  KeyRevision row;
  row.set_revision(write.kv().mod_revision());
  row.set_deleted(write.type() == mvccpb::Event::DELETE);
  row.set_version(write.kv().version());
  row.set_value_bytes(std::ssize(write.kv().value()));
  row.set_lease(row.deleted() ? write.prev_kv().lease() : write.kv().lease());
  return row;
}

StatusOr<WriteList> ListWrites(PastReader& past, const WriteQuery& query) {
  for (int attempt = 1;; ++attempt) {
    StatusOr<WriteList> list = WriteSearch(past, query).Run();
    if (!absl::IsOutOfRange(list.status()) || attempt == kListAttemptsMax) {
      return list;
    }
  }
}

}  // namespace mainstay::undelete
