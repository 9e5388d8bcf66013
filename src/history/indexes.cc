#include "history/indexes.h"

#include <chrono>
#include <vector>

#include "fmt/format.h"

#include "backup/restore/index_source.h"

namespace mainstay::history {

StatusOr<backup::IndexReader*> Indexes::Of(const backup::StoredLineage& lineage) {
  Opened& opened = opened_[&lineage];
  backup::Archive archive = source_.archive(lineage);
  if (opened.reader == nullptr && opened.is_given_up) {
    opened.reader =
        std::make_unique<backup::IndexReader>(archive, std::vector<backup::IndexTable>());
  } else if (opened.reader == nullptr) {
    MS_ASSIGN_OR_RETURN(opened.reader, backup::OpenIndex(archive, lineage));
  }
  return opened.reader.get();
}

bool Indexes::CanUse(const backup::StoredLineage& lineage) {
  return !opened_[&lineage].is_given_up && !lineage.backups.empty() &&
         backup::IsOneHistory(lineage);
}

void Indexes::Renew(const backup::StoredLineage& lineage) {
  opened_[&lineage].reader.reset();
}

Status Indexes::GiveUpIf(const Status& failure, const backup::StoredLineage& lineage) {
  if (!backup::IsBadObject(failure)) {
    return failure;
  }
  report_(fmt::format("The history index is unreadable, so the backups are replayed: {}.",
                      Message(failure)));
  has_reported_ = true;
  opened_[&lineage] = {.is_given_up = true};
  return absl::OkStatus();
}

void Indexes::ReportProgress(const backup::IndexTable& delta, MonoTime now) {
  constexpr std::chrono::seconds kPeriod{3};
  if (next_progress_ && now < *next_progress_) {
    return;
  }
  if (std::exchange(next_progress_, now + kPeriod)) {
    report_(fmt::format("  ... searching the history index, at revision {}", delta.last));
  }
}

void Indexes::ReportReplay() {
  if (!std::exchange(has_reported_, true)) {
    report_("The history index does not cover all of that period, so the backups are replayed.");
  }
}

}  // namespace mainstay::history
