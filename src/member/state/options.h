// A member's settings. Flags and their checks are main's; these are the values after them.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/common/metrics.h"
#include "base/common/status.h"
#include "base/common/types.h"
#include "base/env/clock.h"
#include "base/env/executor.h"
#include "base/env/file_system.h"
#include "base/env/random.h"
#include "store/auth/jwt.h"

namespace mainstay::backend {
class Backend;
}
namespace mainstay::transport {
class Peers;
}

namespace mainstay::server {

struct InitialMember {
  std::string name;
  std::vector<std::string> peer_urls;
};

// The running cluster that this member joins, as its other members describe it.
struct JoinedCluster {
  ClusterId id;
  MemberId self;
  struct Peer {
    MemberId id;
    std::vector<std::string> peer_urls;
  };
  std::vector<Peer> members;  // self included
  // This member has served before, so its directory was emptied: it has forgotten what it promised.
  bool served_before = false;
};

// What a login gets.
enum class TokenKind : uint8_t { kSimple, kJwt, kNone };

enum class AutoCompactionMode : uint8_t { kOff, kPeriodic, kRevision };

struct Options {
  std::string name = "default";
  std::string data_dir;
  std::string wal_dir;  // empty = <data_dir>/member/wal
  // Used only when there is no log yet. Must name `name`.
  std::vector<InitialMember> initial_cluster;
  std::string initial_cluster_token = "etcd-cluster";
  // In place of both: this member begins with an empty log and waits for the cluster's leader.
  std::optional<JoinedCluster> join{};
  // Everybody else is removed from the cluster at this start. Without a log: no effect.
  bool force_new_cluster = false;
  // A member that has lost part of its log votes at once. Acknowledged writes may be lost.
  bool force_vote = false;
  // As leader, raises the cluster version beyond the one it found. Older etcds can then not return.
  bool raise_cluster_version = false;
  std::vector<std::string> advertise_client_urls;

  std::chrono::milliseconds heartbeat{100};
  std::chrono::milliseconds election_timeout{1000};
  bool pre_vote = true;
  bool initial_election_tick_advance = true;

  bool strict_reconfig_check = true;
  int learners_max = 1;

  int64_t quota_backend_bytes = 0;  // 0 = 2 GiB; negative = off
  uint64_t max_request_bytes = 1572864;
  uint64_t snapshot_count = 10000;
  uint64_t snapshot_catchup_entries = 5000;
  uint64_t wal_segment_bytes = 64000000;
  uint64_t max_wals = 5;  // segments that stay although the store has their entries; 0 = all
  bool unsafe_no_fsync = false;

  // A compaction pauses for at least the interval each time that it has removed so many revisions.
  int64_t compaction_batch_limit = 1000;
  std::chrono::nanoseconds compaction_sleep_interval{0};
  AutoCompactionMode auto_compaction_mode = AutoCompactionMode::kOff;
  std::chrono::nanoseconds auto_compaction_retention{0};  // kPeriodic
  int64_t auto_compaction_revisions = 0;                  // kRevision

  // Comparisons of members' histories (corruption.h).
  bool initial_corrupt_check = false;              // feature gate InitialCorruptCheck
  std::chrono::nanoseconds corrupt_check_time{0};  // 0 = off
  bool compact_hash_check = false;                 // feature gate CompactHashCheck
  std::chrono::nanoseconds compact_hash_check_time = std::chrono::minutes(1);

  TokenKind tokens = TokenKind::kSimple;
  std::shared_ptr<const auth::Jwt> jwt{};  // kJwt
  std::chrono::nanoseconds simple_token_ttl = std::chrono::minutes(5);
  int bcrypt_cost = 10;

  std::chrono::nanoseconds warning_apply_duration = std::chrono::milliseconds(100);
  std::chrono::nanoseconds watch_progress_interval{0};  // 0 = 10 minutes
  bool lease_checkpoint = false;                        // feature gate LeaseCheckpoint

  // Sizes that no flag changes: tests make them small, so that what happens at their ends does
  // happen.
  size_t append_bytes_max = 1 << 20;   // entries in one message to a follower
  size_t watch_log_bytes = 16 << 20;   // newest events in memory; beyond, watchers read history
  size_t watch_chunk_bytes = 1 << 20;  // history that one step of catching up reads
  // The budgets of waiting readers; see store/mvcc/held_views.h.
  size_t held_view_bytes_max = 4 << 20;
  int64_t reader_growth_bytes_max = 256 << 20;

  // 5 s + 2 x election timeout: bounds every proposal and every read barrier.
  std::chrono::nanoseconds request_timeout() const {
    return std::chrono::seconds(5) + 2 * election_timeout;
  }
  // How long a leader that lost its quorum may still act as one. It checks the quorum once per
  // election timeout, and its ticks may be late.
  std::chrono::nanoseconds deposed_leader_max() const {
    return 2 * election_timeout + 3 * heartbeat;
  }
  int64_t quota_bytes() const {
    return quota_backend_bytes == 0 ? int64_t{2} << 30 : quota_backend_bytes;
  }
  // How much the store may grow while a compaction waits for readers. With a small quota this is an
  // eighth of the quota, so that a slow reader does not cause the NOSPACE alarm.
  int64_t reader_growth_bytes() const {
    return quota_bytes() < 0 ? reader_growth_bytes_max
                             : std::min(reader_growth_bytes_max, quota_bytes() / 8);
  }
};

// Opens the store of this member in `dir` (made if absent).
using BackendFactory =
    std::function<StatusOr<std::unique_ptr<backend::Backend>>(const std::string& dir)>;

// The machine, as parameters. All outlive the Server.
struct Environment {
  Clock& clock;
  FileSystem& files;
  Random& random;
  Executor& executor;
  WorkPool& pool;         // for latency-sensitive reads of old entries and revisions
  WorkPool& maintenance_pool;  // for what takes as long as the store is large; may be the same
  MetricRegistry& metrics;
  BackendFactory open_backend;
  // The links to other members; null: this member is alone and stays so.
  transport::Peers* peers = nullptr;
  // Called on thread "apply" when membership::View::migrating may have changed. Must not block.
  std::function<void()> cluster_changed = nullptr;
};

}  // namespace mainstay::server
