#include "cmd/utl/restore_plan.h"

#include <vector>

#include "fmt/format.h"

#include "base/common/coding.h"
#include "base/common/sha256.h"
#include "base/common/text.h"

namespace mainstay::cmd {
namespace {

constexpr size_t kDigestDigits = 8;
// Fewer digits are enough for the members, because members that were restored with different
// members or tokens also refuse each other's cluster ID.
constexpr size_t kMembersDigestDigits = 4;

std::string ShortDigest(std::string_view text, size_t digits) {
  return Hex(Sha256Of(text)).substr(0, digits);
}

}  // namespace

std::string RestorePlan::Text() const {
  return fmt::format("{}-{}-{}-{}-{}", backup, index, start_revision, state, members);
}

StatusOr<RestorePlan> RestorePlan::Parse(std::string_view text) {
  std::vector<std::string> parts = Split(text, '-');
  parts.resize(5);
  const RestorePlan plan{parts[0], ToInteger<uint64_t>(parts[1]).value_or(0),
                         ToInteger<int64_t>(parts[2]).value_or(0), parts[3], parts[4]};
  if (plan.Text() != text || plan.index == 0 || plan.backup.size() != kDigestDigits ||
      plan.state.size() != kDigestDigits || plan.members.size() != kMembersDigestDigits) {
    return InvalidArgument("--plan is incomplete or mistyped; copy it from the first run's output");
  }
  return plan;
}

std::string BackupDigest(const backup::LineageDir& dir, const backup::Label& backup) {
  return ShortDigest(dir.Path() + backup.Text(), kDigestDigits);
}

std::string StateDigest(const backup::Rebuilt& rebuilt, int64_t start_revision) {
  return ShortDigest(fmt::format("{} {} {} {} {} {}", rebuilt.base.sha256, rebuilt.index,
                                 rebuilt.revision, rebuilt.hash, rebuilt.keys, start_revision),
                     kDigestDigits);
}

std::string MembersDigest(const member::UrlsByName& members, std::string_view cluster_token) {
  return ShortDigest(fmt::format("{} {}", member::InitialClusterText(members), cluster_token),
                     kMembersDigestDigits);
}

StatusOr<PlannedPoint> FindPlannedPoint(const backup::Catalog& catalog, const RestorePlan& plan) {
  for (const backup::StoredLineage& lineage : catalog) {
    for (const backup::Label& label : lineage.backups) {
      if (BackupDigest(lineage.dir, label) == plan.backup && label.index <= plan.index) {
        return PlannedPoint{&lineage, {.backup = label, .index = plan.index}};
      }
    }
  }
  // The backup may be in a directory that could not be read.
  for (const backup::StoredLineage& lineage : catalog) {
    MS_RETURN_IF_ERROR(lineage.error);
  }
  return NotFound(
      "the backup of this plan is not on the target; check --plan and the target's URL, or make a "
      "new plan for all members if the backup has expired");
}

}  // namespace mainstay::cmd
