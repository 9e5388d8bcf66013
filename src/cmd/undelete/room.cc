#include "cmd/undelete/room.h"

#include <algorithm>
#include <map>
#include <utility>

#include "fmt/format.h"

#include "base/common/coding.h"
#include "base/common/field_numbers.h"
#include "base/common/go_text.h"
#include "member/space/prefix_quota.h"
#include "member/space/prefix_usage.h"
#include "member/space/space_state.h"
#include "proto/mainstay/quota.pb.h"
#include "store/mvcc/key_record.h"

namespace mainstay::undelete {
namespace {

std::string SizeText(int64_t bytes) {
  return HumanBytes(static_cast<uint64_t>(std::max<int64_t>(bytes, 0)));
}

// Returns what `item` adds to the store if it is written at `revision`.
mvcc::Usage UsageOf(const Item& item, int64_t revision) {
  if (!item.skip_reason.empty()) {
    return {};
  }
  mvcc::KeyVersion version{};
  version.bytes = static_cast<uint32_t>(
      mvcc::EncodedSize({item.key, {}, revision, revision, 1, LeaseId(item.version.lease)}) +
      BytesFieldSize(field::key_value::kValue, item.version.size));
  return {.keys = 1, .live_bytes = mvcc::LogicalBytes(version)};
}

// Returns the shortage under the first prefix quota that `plan` exceeds, or an empty string.
StatusOr<std::string> CheckPrefixQuotas(const Cluster& cluster,
                                        const Plan& plan,
                                        const std::optional<Item>& replaced,
                                        int64_t revision) {
  MS_ASSIGN_OR_RETURN(const auto list, cluster.Ask<QuotaListResponse>(QuotaListRequest()));
  if (!list.unsupported_members().empty()) {
    return std::string();  // No quota is enforced.
  }
  member::PrefixQuotas quotas;
  for (const QuotaListResponse::Entry& entry : list.quotas()) {
    const QuotaSpec& spec = entry.quota();
    quotas.push_back({spec.pattern(), spec.bytes(), spec.keys(), spec.warn_only()});
  }
  for (const member::PrefixQuota& quota : quotas) {
    std::map<std::string_view, mvcc::Usage> added;
    for (const Item& item : plan.items) {
      if (const auto prefix = quota.Match(item.key); prefix && !quota.warn_only) {
        added[*prefix] += UsageOf(item, revision);
      }
    }
    for (auto& [prefix, usage] : added) {
      if (replaced) {
        usage += {-1, -UsageOf(*replaced, revision).live_bytes};
      }
      if (usage.live_bytes <= 0 || member::IsOverridden(quotas, quota, prefix)) {
        continue;
      }
      SpaceStatusRequest request;
      request.add_prefixes(std::string(prefix));
      MS_ASSIGN_OR_RETURN(const auto space, cluster.Ask<SpaceStatusResponse>(request));
      for (const PrefixSpace& live : space.prefixes()) {
        usage += {live.keys(), live.live_bytes()};
      }
      if (quota.Fullness({replaced ? 0 : usage.keys, usage.live_bytes}) > 1) {
        return fmt::format(
            "the prefix {} would hold {} keys and {}, which exceeds the quota {}; raise it with "
            "`mainstayctl quota set`",
            member::PrintablePrefix(prefix), usage.keys, SizeText(usage.live_bytes), quota.pattern);
      }
    }
  }
  return std::string();
}

// `replaced` is the version that the only item of `plan` overwrites, if it overwrites one.
StatusOr<Room> PredictRoom(const Cluster& cluster,
                           Plan& plan,
                           const std::optional<Item>& replaced) {
  MS_ASSIGN_OR_RETURN(const KeyHistoryResponse now, cluster.Describe());
  int64_t needed = 0;
  for (const Item& item : plan.items) {
    needed += UsageOf(item, now.revision() + 1).live_bytes;
  }
  Room room;
  if (needed == 0) {
    return room;
  }
  MS_ASSIGN_OR_RETURN(const auto space, cluster.Ask<SpaceStatusResponse>(SpaceStatusRequest()));
  // The used bytes may omit the tombstones that the last compaction has kept.
  const int64_t history = std::clamp<int64_t>(space.used_bytes() - space.total().live_bytes(), 0,
                                              space.total().history_bytes());
  const member::Fill fill{space.used_bytes(), space.limit_bytes()};
  const bool compacts = space.emergency_objection().empty();
  if (compacts) {
    room.emergency_retention = std::chrono::seconds(space.emergency_retention_seconds());
  }
  const member::Fill after{fill.bytes + needed, fill.limit};
  if (after.bytes - history >= after.limit) {
    room.shortage = fmt::format(
        "the keys need {}, but the store has room for only {} even without its history; delete "
        "other keys, or raise its limit (see `mainstayctl quota status`)",
        SizeText(needed), SizeText(fill.free() + history));
  } else if (after.full() && !compacts && replaced) {
    room.shortage = "the store is full; raise its limit (see `mainstayctl quota status`)";
  } else if (after.full() && !compacts) {
    plan.costs_history = true;
    room.shortage = fmt::format(
        "the keys need {}, but only {} are free, and emergency compaction is off; raise the "
        "store's limit (see `mainstayctl quota status`), or, once the values are saved, give up {} "
        "of history with `mainstayctl compaction --physical {}`",
        SizeText(needed), SizeText(fill.free()), SizeText(history), now.revision());
  } else if (space.no_space_alarm() && !fill.full()) {
    room.shortage = "a NOSPACE alarm is active; clear it with `mainstayctl alarm disarm`";
  } else {
    MS_ASSIGN_OR_RETURN(room.shortage,
                        CheckPrefixQuotas(cluster, plan, replaced, now.revision() + 1));
  }
  if (compacts && after.almost_full()) {
    plan.costs_history = true;
    plan.notes.emplace_back(
        "These keys almost fill the store, so it may compact its history to make room. The values "
        "of this plan are saved first, but other deleted keys may then be only in the backups.");
  }
  if (!space.unsupported_members().empty() && after.bytes > after.limit / 2) {
    plan.notes.emplace_back(
        "Members that run etcd may have less room than this one. Compare "
        "their sizes and quotas in `mainstayctl endpoint status --cluster`.");
  }
  return room;
}

}  // namespace

StatusOr<Room> CheckRoom(const Cluster& cluster, Plan& plan) {
  return PredictRoom(cluster, plan, std::nullopt);
}

StatusOr<Room> CheckRoom(const Cluster& cluster, const RevertPlan& revert) {
  const auto item = [&revert](const std::string& value) {
    return Item{revert.current.key(), {.lease = revert.current.lease(), .size = value.size()}};
  };
  Plan plan;
  plan.items.push_back(item(revert.value));
  return PredictRoom(cluster, plan, item(revert.current.value()));
}

}  // namespace mainstay::undelete
