#include "tests/sim/conditions.h"

#include <algorithm>
#include <cstdlib>
#include <functional>
#include <span>
#include <string_view>

#include "base/env/random.h"

namespace mainstay::sim {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

class Dice {
 public:
  explicit Dice(uint64_t seed) : random_(seed) {}
  bool Chance(uint64_t percent) { return random_.Below(100) < percent; }
  int64_t Between(int64_t from, int64_t to) {
    return from + static_cast<int64_t>(random_.Below(static_cast<uint64_t>(to - from + 1)));
  }

 private:
  SeededRandom random_;
};

void DrawSettings(Dice& dice, member::Options* out) {
  if (dice.Chance(50)) {
    // Keep the Raft log short, so that even a briefly absent follower needs a snapshot.
    out->snapshot_count = 20;
    out->snapshot_catchup_entries = 5;
  }
  if (dice.Chance(33)) {
    out->initial_corrupt_check = true;
    out->corrupt_check_time = seconds(7);
    out->compact_hash_check = true;
    out->compact_hash_check_time = seconds(5);
  }
  if (dice.Chance(50)) {
    // Limit each append message to a single entry or to a few entries.
    out->append_bytes_max = dice.Chance(50) ? 1 : 1000;
  }
  if (dice.Chance(50)) {
    out->budgets.watch_log_bytes = 1000;
    out->watch_chunk_bytes = 1000;
  }
  // A slow reader keeps old versions of the key index in memory and delays compactions. Set very
  // low limits on both, so that a stalled reader exceeds them even in a short run.
  out->held_view_bytes_max = 8 << 10;
  out->reader_growth_bytes_max = 4 << 10;
  out->lease_checkpoint = dice.Chance(30);
  out->lease_hint_interval = std::chrono::milliseconds(500);  // The simulated leases are short.
}

// In most runs, makes the storage engine's limits so small that it seals segments, collects garbage
// and writes index checkpoints every few seconds. A small cache makes reads go to the value log.
void DrawStorage(Dice& dice, ClusterOptions* out) {
  if (dice.Chance(85)) {
    out->store.segment_bytes_min = uint64_t{1} << dice.Between(10, 15);
    out->store.write_out_bytes = uint64_t{1} << dice.Between(0, 14);
    out->server.garbage_bytes_min = int64_t{1} << dice.Between(8, 14);
  }
  if (dice.Chance(75)) {
    out->server.index_changes_min = int64_t{1} << dice.Between(3, 8);
  }
  if (dice.Chance(75)) {
    out->server.budgets.value_cache_bytes = dice.Chance(50) ? 0 : 32 << 10;
  }
  if (dice.Chance(50)) {
    // Split each compaction into many steps, so that crashes and checkpoints fall between them.
    out->server.compaction_batch_limit = dice.Between(5, 50);
    out->server.budgets.apply_step_bytes = 1000;  // Likewise for each batch of the applier.
  }
}

// Gives some machines a slow disk or a drifting clock. The drift is usually within 200 ppm, like
// that of a poor quartz oscillator, and occasionally within 1 %.
void DrawMachines(Dice& dice, int members, Conditions* out) {
  out->cluster.machines.clear();
  for (int i = 0; i < members; ++i) {
    Machine machine;
    if (dice.Chance(25)) {
      machine.latencies.sync_max = milliseconds(dice.Between(10, 80));
    }
    if (dice.Chance(30)) {
      const int64_t worst = dice.Chance(10) ? 10'000 : 200;
      machine.drift_ppm = dice.Between(-worst, worst);
    }
    out->clock_error_ppm = std::max(out->clock_error_ppm, std::abs(machine.drift_ppm));
    out->cluster.machines.push_back(machine);
  }
}

// In a quarter of the runs, the network reorders, duplicates and delays messages. In the others it
// delivers them in order, as TCP does.
void DrawNetwork(Dice& dice, NetworkQuality* out) {
  if (dice.Chance(25)) {
    out->ordered = false;
    out->duplicated_percent = 20;
    out->late_percent = static_cast<double>(dice.Between(1, 30));
    out->late_max = milliseconds(dice.Between(2, 200));
  }
}

// Chooses one of three fault schedules:
// - frequent overlapping faults (30 % of runs);
// - only the "siege" fault, which keeps just a bare majority connected (40 %);
// - occasional single faults (30 %).
void DrawFaultSchedule(Dice& dice, const RunOptions& options, FaultOptions* out) {
  out->only = options.faults;
  const int64_t schedule = dice.Between(0, 99);
  if (schedule < 30) {
    out->pause_max = seconds(2);
    out->length_max = seconds(3);
  } else if (schedule < 70 && out->only.empty()) {
    out->only = {"siege"};
    out->pause_max = seconds(2);
    out->length_max = seconds(30);
  }
}

// In a fifth of the runs, gives the members such small quotas that history keeps filling their stores.
// Each member gets different flags, which must not make the members diverge.
void DrawQuotas(Dice& dice, Conditions* out) {
  if (!dice.Chance(20)) {
    return;
  }
  out->small_quotas = true;
  out->cluster.server.managed_quota_bytes_min = 0;
  for (Machine& machine : out->cluster.machines) {
    machine.adjust_options = [quota = dice.Between(200, 260) << 10,
                              retention = seconds(dice.Between(1, 4)),
                              protects = dice.Chance(50)](member::Options& options) {
      options.quota_backend_bytes = quota;
      options.emergency_retention = retention;
      options.protected_prefixes = {protects ? "/kv/0" : "/nothing/"};
    };
  }
}

// Returns a function that sets one member's flags for the space rules.
std::function<void(member::Options&)> DrawSpaceFlags(Dice& dice, int64_t quota) {
  const seconds retention(dice.Chance(15) ? 35 : dice.Between(1, 5));
  const bool compacts = dice.Chance(90);
  const bool is_explicit = dice.Chance(30);
  const bool keeps_history = dice.Chance(15);
  const bool protects = dice.Chance(30);
  return [=](member::Options& options) {
    options.quota_backend_bytes = quota;
    options.emergency_retention = retention;
    options.emergency_compaction = compacts;
    options.emergency_compaction_explicit = is_explicit;
    options.protected_prefixes = {protects ? "/flood/*/0" : "/nothing/"};
    if (keeps_history) {
      options.auto_compaction_mode = member::AutoCompactionMode::kPeriodic;
      options.auto_compaction_retention = std::chrono::hours(72);
    }
  };
}

// Scales the space rules down, so that a flood fills a quota or a disk within seconds.
void DrawHostileSpace(Dice& dice, Conditions* out) {
  member::Options& all = out->cluster.server;
  all.managed_quota_bytes_min = 200 << 10;
  all.max_request_bytes = 8 << 10;
  const bool small_disks = dice.Chance(35);
  if (small_disks) {
    all.garbage_bytes_min = std::min<int64_t>(all.garbage_bytes_min, 128 << 10);
    out->cluster.store.segment_bytes_min =
        std::min<uint64_t>(out->cluster.store.segment_bytes_min, 128 << 10);
  }
  const auto volume = static_cast<uint64_t>(dice.Between(1536, 2560) << 10);
  const int64_t quota = small_disks ? 64 << 20 : dice.Between(200, 400) << 10;
  const auto same_flags = dice.Chance(50) ? DrawSpaceFlags(dice, quota) : nullptr;
  for (Machine& machine : out->cluster.machines) {
    const int64_t own_quota = dice.Chance(60)   ? quota
                              : dice.Chance(10) ? all.managed_quota_bytes_min - 1
                                                : dice.Between(200, 800) << 10;
    machine.adjust_options = same_flags ? same_flags : DrawSpaceFlags(dice, own_quota);
    machine.volume_bytes = small_disks ? volume : UINT64_MAX;
  }
  if (small_disks && dice.Chance(25)) {
    for (Machine& machine : std::span(out->cluster.machines).subspan(1)) {
      machine.volume_bytes = 1 << 30;
    }
  }
  if (out->cluster.members > 1 && dice.Chance(12)) {
    out->first_member = Network::Implementation::kEtcd;
    // Only the member's transport pretends. The server behind it must not compact either.
    auto& adjust = out->cluster.machines.front().adjust_options;
    adjust = [flags = adjust](member::Options& options) {
      flags(options);
      options.emergency_compaction = false;
    };
  }
}

// Chooses the faults of a hostile run. None of them takes disk space away, so that a full disk is
// always the member's own doing.
void DrawHostileFaults(Dice& dice, const RunOptions& options, Conditions* out) {
  out->faults = {.pause_max = seconds(dice.Between(2, 10)),
                 .length_max = seconds(dice.Between(1, 10)),
                 .only = {"none"}};
  const bool mixed = out->first_member != Network::Implementation::kCurrent;
  for (const std::string_view name : Faults::Names()) {
    // etcd does not repair itself, and cannot tell lineages apart.
    const bool needs_mainstay = name == "damage" || name == "rot" || name == "empty" ||
                                name == "unreadable" || name == "old";
    if (name != "full" && name != "job" && !(mixed && needs_mainstay) &&
        (options.faults.empty() || std::ranges::count(options.faults, name) > 0)) {
      out->faults.only.emplace_back(name);
    }
  }
}

}  // namespace

Conditions DrawConditions(const RunOptions& options) {
  Dice dice(options.seed * 0x9E3779B97F4A7C15);
  Conditions out;
  out.cluster.members = options.members;
  if (options.workload == "progress") {
    // Its goals assume default flags and no second fault.
    out.cluster.server.wal_segment_bytes = 4 << 20;  // As by default, no victim needs a snapshot.
    out.fragment_bytes = 2'000'000;
    return out;
  }
  DrawSettings(dice, &out.cluster.server);
  DrawMachines(dice, options.members, &out);
  DrawNetwork(dice, &out.cluster.quality);
  DrawFaultSchedule(dice, options, &out.faults);
  out.fragment_bytes = dice.Chance(50) ? 500 : 2'000'000;
  out.client_pause_max = milliseconds(dice.Between(10, 500));
  DrawStorage(dice, &out.cluster);
  if (dice.Chance(30)) {
    out.client_delay_max = milliseconds(dice.Between(1, 50));
    out.client_lost_percent = dice.Chance(50) ? 0.5 : 0;
  }
  out.backups = dice.Chance(options.backups_percent);
  if (options.workload == "hostile") {
    DrawHostileSpace(dice, &out);
    DrawHostileFaults(dice, options, &out);
  } else {
    DrawQuotas(dice, &out);
  }
  return out;
}

}  // namespace mainstay::sim
