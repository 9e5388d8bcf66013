#include "cmd/ctl/health/doctor_checks.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <map>
#include <set>
#include <span>
#include <tuple>
#include <vector>

#include "base/common/go_text.h"
#include "base/common/renewal.h"
#include "base/common/text.h"
#include "cmd/ctl/admin_output.h"
#include "cmd/ctl/health/endpoint_identity.h"

namespace mainstay::cmd {
namespace {

constexpr int64_t kHourSeconds = 3600;
constexpr int64_t kDaySeconds = 24 * kHourSeconds;

// etcd's documentation recommends this limit for the 99th percentile of the WAL syncs.
constexpr double kSyncP99SecondsMax = 0.010;
constexpr int64_t kJudgedSyncsMin = 20;
// Among fewer syncs, a single slow one decides the 99th percentile.
constexpr int64_t kPercentileSyncsMin = 200;
constexpr int kSlowProbesMin = 3;
// etcd's documentation recommends an election timeout of at least ten round trips.
constexpr double kRoundTripsPerElectionMin = 10;
constexpr double kClockSkewSecondsMax = 1;
// A daily compaction job passes this limit.
constexpr int64_t kUncompactedSecondsMax = 26 * kHourSeconds;
// A Kubernetes API server first compacts ten minutes after it starts.
constexpr int64_t kFirstCompactionSeconds = 900;
constexpr int64_t kQuotaPercentMax = 80;
constexpr int64_t kQuotaWarningSeconds = 14 * kDaySeconds;
constexpr int64_t kQuotaFailureSeconds = kHourSeconds;
// The basis of a forecast is the period over which the growth was measured. A forecast is trusted
// for this multiple of its basis, so that of a whole day reaches kQuotaWarningSeconds.
constexpr int64_t kHorizonToBasisRatio = kQuotaWarningSeconds / kDaySeconds;
// A shorter basis can cause no warning, and no failure, respectively.
constexpr int64_t kWarningBasisSecondsMin = 120;
constexpr int64_t kFailureBasisSecondsMin = 600;
constexpr int64_t kForecastSecondsMax = 365 * kDaySeconds;
// A member needs this much free space for its WAL (docs/sizing.md).
constexpr int64_t kFreeDiskBytesMin = 500'000'000;
constexpr size_t kCertificatesShown = 10;

void AddFailedCall(const Status& status, Findings& out) {
  const std::string quoted = GoQuote(Message(status));
  out.Add(Verdict::kUnknown, "the request for the data failed: " + quoted,
          "Run this again, or name another member in --endpoints.");
}

void CheckFailureTolerance(const ClusterFacts& facts, Findings& out) {
  const ClusterStatusResponse& status = facts.status;
  const bool all_healthy = status.healthy_voters() == status.voters();
  const int tolerance = status.failure_tolerance();
  out.Add(VerdictOf(tolerance < 0, tolerance == 0 || !all_healthy), HealthLine(status),
          tolerance < 0
              ? "Start or reconnect the missing voters. If they or their data are lost for "
                "good, run `mainstayctl recover-quorum`. See "
                "docs/recovery.md#the-quorum-is-lost."
          : all_healthy && !status.broken_links().empty()
              ? "Repair the broken links before you stop a member."
          : all_healthy ? "Run three or five voters. See docs/members.md."
                        : "Repair the unhealthy voters before you stop another member.");
  if (status.voters() % 2 == 0 && status.voters() > 0) {
    out.Add(Verdict::kWarning,
            fmt::format("{} voters survive no more failures than {}", status.voters(),
                        status.voters() - 1),
            "Add or remove a voter, so that their number is odd.");
  }
}

bool BelongsElsewhere(const MemberReport& member) {
  return member.presence() == MemberReport::OTHER_CLUSTER ||
         member.presence() == MemberReport::OTHER_LINEAGE;
}

// A split shows in three ways. A member reports it, a peer's address serves another lineage, or
// --endpoints names members of both sides. Another cluster ID at an address may be any stranger's.
void CheckSplit(const ClusterFacts& facts, Findings& out) {
  for (const MemberReport& member : facts.status.members()) {
    if (!member.split().empty()) {
      out.Add(Verdict::kFailure, member.name() + " reports a split: " + member.split(),
              "See docs/two-clusters.md#a-split-is-reported.");
    }
    if (member.presence() == MemberReport::OTHER_LINEAGE) {
      out.Add(Verdict::kFailure, member.name() + " " + member.problem(), kSplitAdvice);
    } else if (member.version().empty() && member.presence() == MemberReport::PRESENCE_UNKNOWN) {
      out.Add(
          Verdict::kUnknown,
          fmt::format("the endpoint is too old to tell whether {} is down or in another cluster",
                      member.name()),
          "Name an upgraded member in --endpoints, or name all members there.");
    }
  }
  if (!facts.split.ok()) {
    out.Add(Verdict::kFailure, std::string(Message(facts.split)), kSplitAdvice);
  }
}

void CheckMisdirectedPeers(const ClusterFacts& facts, Findings& out) {
  for (const MemberReport& member : facts.status.members()) {
    if (!member.misdirected().empty()) {
      out.Add(Verdict::kWarning, member.name() + " reports that " + member.misdirected(),
              "See docs/two-clusters.md#a-peer-is-misdirected.");
    }
  }
}

void CheckMembers(const ClusterFacts& facts, Findings& out) {
  std::set<std::string> silent;
  for (const MemberReport& member : facts.status.members()) {
    if (member.displaced()) {
      out.Add(VerdictOf(member.faulty(), true), member.name() + " " + member.problem(),
              "Only a Mainstay leader can record the new directory. If an etcd member leads, run "
              "`mainstayctl move-leader` to a healthy Mainstay member. See "
              "docs/monitoring.md#a-member-that-does-not-count.");
    } else if (member.version().empty()) {
      silent.insert(member.name());
      out.Add(Verdict::kWarning,
              fmt::format("{} {}, so it was not examined", member.name(), member.problem()),
              BelongsElsewhere(member)
                  ? "Find out which server has its address. See docs/two-clusters.md."
                  : "Start or reconnect the member, or replace it. See "
                    "docs/members.md.");
    } else if (!member.problem().empty()) {
      out.Add(VerdictOf(member.faulty(), true), member.name() + " " + member.problem(),
              "Read the member's server log. See docs/troubleshooting.md.");
    }
  }
  for (const MissingMember& member : facts.diagnostics.missing()) {
    if (!silent.contains(member.name())) {
      out.Add(Verdict::kUnknown,
              fmt::format("{} {}, so it was not examined", member.name(), member.reason()),
              "Only a current Mainstay reports its disk, settings and certificates. If the member "
              "runs one, run this again.");
    }
  }
  out.AddOkIfNone(Counted(facts.status.members_size(), "member") + " examined");
}

void CheckAlarms(const ClusterFacts& facts, Findings& out) {
  for (int i = 0; i < facts.status.alarms_size(); ++i) {
    const auto kind = i < facts.status.alarm_kinds_size() ? facts.status.alarm_kinds(i)
                                                          : ClusterStatusResponse::OTHER_ALARM;
    out.Add(Verdict::kFailure, facts.status.alarms(i),
            kind == ClusterStatusResponse::NOSPACE
                ? "Free space. If the alarm stays, run `mainstayctl alarm disarm`. See "
                  "docs/space.md#the-store-is-full."
            : kind == ClusterStatusResponse::CORRUPT
                ? "See docs/recovery.md#a-store-is-damaged."
                : "For NOSPACE, see docs/space.md#the-store-is-full. For CORRUPT, see "
                  "docs/recovery.md#a-store-is-damaged.");
  }
  if (facts.status.alarms().empty()) {
    out.Add(Verdict::kOk, "none");
  }
}

void CheckShadow(const ClusterFacts& facts, Findings& out) {
  constexpr int64_t kBehindFailureSeconds = 300;
  const ShadowVerdict& shadow = *ShadowOf(facts.status);
  const int64_t now = facts.status.time();
  const bool is_lost = shadow.state() == "behind" &&
                       now - shadow.current_time() > kBehindFailureSeconds &&
                       shadow.current_time() != 0;
  const std::string advice = "Read the shadow's log. See docs/shadow.md#the-verdict.";
  if (!shadow.other_history().empty()) {
    out.Add(Verdict::kFailure, ShadowLine(shadow, now),
            "If etcd has lost data, restore it from the file that `mainstayctl snapshot save` gets "
            "from the shadow, or from the backups. If etcd's data is right, run `mainstayctl "
            "backup accept`. See docs/shadow.md#when-etcd-loses-its-data.");
  } else {
    out.Add(VerdictOf(shadow.state() == "different" || !shadow.etcd_alarm().empty() || is_lost,
                      shadow.state() != "equal"),
            ShadowLine(shadow, now), advice);
  }
  if (!shadow.problem().empty()) {
    out.Add(Verdict::kWarning, EscapedText(shadow.problem()), advice);
  }
}

// A shadow has no quota of its own, so this check reports etcd's.
void CheckEtcdQuota(const ClusterFacts& facts, Findings& out) {
  const ShadowVerdict& shadow = *ShadowOf(facts.status);
  const int64_t size = shadow.etcd_size(), quota = shadow.etcd_quota();
  if (quota == 0) {
    return out.Add(
        Verdict::kUnknown, EtcdLine(shadow),
        "Compare the size with etcd's --quota-backend-bytes, which is 2 GiB by default.");
  }
  out.Add(
      VerdictOf(size >= quota, size * 100 / quota >= kQuotaPercentMax), EtcdLine(shadow),
      "Compact and defragment etcd, or raise its --quota-backend-bytes. `mainstayctl du` on the "
      "shadow shows what takes the space.");
}

void CheckVersions(const ClusterFacts& facts, Findings& out) {
  MembersByValue versions;
  for (const MemberReport& member : facts.status.members()) {
    if (!member.version().empty()) {
      versions[member.version()].push_back(member.name());
    }
  }
  MembersByValue builds;
  for (const MemberDiagnostics& member : facts.diagnostics.members()) {
    builds[fmt::format("Mainstay {} ({})", member.version(), member.commit())].push_back(
        member.name());
  }
  if (versions.size() == 1 && builds.size() > 1) {
    versions = builds;
  }
  out.Add(VerdictOf(false, versions.size() > 1), DescribeValues(versions),
          "Finish the upgrade. See docs/upgrade.md.");
}

void CheckSyncLatency(const ClusterFacts& facts, Findings& out) {
  for (const MemberDiagnostics& member : facts.diagnostics.members()) {
    const SyncLatency& syncs = member.syncs();
    const std::string figures = fmt::format(
        "{}: {} in {}: median {}{}, slowest {}", member.name(), Counted(syncs.count(), "WAL sync"),
        SpanText(syncs.window_seconds()), LatencyText(syncs.median_seconds()),
        syncs.count() < kPercentileSyncsMin ? "" : ", p99 " + LatencyText(syncs.p99_seconds()),
        LatencyText(syncs.slowest_seconds()));
    const double stall_seconds = member.election_timeout_seconds() / 2;
    const double judged =
        syncs.count() < kPercentileSyncsMin ? syncs.median_seconds() : syncs.p99_seconds();
    const bool outlier = judged <= kSyncP99SecondsMax && syncs.p99_seconds() > kSyncP99SecondsMax;
    const int64_t needed = outlier ? kPercentileSyncsMin : kJudgedSyncsMin;
    if (syncs.disabled()) {
      out.Add(Verdict::kWarning, member.name() + " does not sync its WAL",
              "Remove --unsafe-no-fsync. With it, a crash of the host loses acknowledged writes.");
    } else if (syncs.count() < needed && syncs.slowest_seconds() < stall_seconds) {
      out.Add(Verdict::kUnknown, figures,
              fmt::format("A verdict needs {} syncs. Run this again after some writes.", needed));
    } else {
      out.Add(VerdictOf(judged >= stall_seconds, syncs.p99_seconds() > kSyncP99SecondsMax ||
                                                     syncs.slowest_seconds() >= stall_seconds),
              figures,
              fmt::format("Every write waits for a sync. The p99 should be at most {}, and no sync "
                          "should take half of --election-timeout. Put --wal-dir on an SSD that no "
                          "other process keeps busy.",
                          LatencyText(kSyncP99SecondsMax)));
    }
  }
}

// The judgment of what one member has measured about another.
struct PairJudgment {
  Verdict verdict;
  double figure;  // A higher figure is worse.
  std::string summary;
  std::string advice;
};
// `settled` is true if the measurement no longer depends on one probe. The verdict kUnknown discards it.
using PairJudge = PairJudgment (*)(const MemberDiagnostics& from,
                                   const PeerMeasurement& to,
                                   bool settled);

// Adds a finding for each pair of members that has a problem. If there is none, adds one for the worst
// pair. Both members of a pair measure it, and the worse result counts.
void CheckPairs(const ClusterFacts& facts, PairJudge judge, Findings& out) {
  const auto rank = [](const PairJudgment& j) { return std::pair(j.verdict, j.figure); };
  std::map<std::set<std::string>, PairJudgment> pairs;
  for (const MemberDiagnostics& from : facts.diagnostics.members()) {
    for (const PeerMeasurement& to : from.peers()) {
      const PairJudgment judgment = judge(from, to, to.probes() >= kSlowProbesMin);
      if (judgment.verdict == Verdict::kUnknown) {
        continue;
      }
      PairJudgment& kept = pairs.try_emplace({from.name(), to.member()}, judgment).first->second;
      if (rank(judgment) > rank(kept)) {
        kept = judgment;
      }
    }
  }
  const PairJudgment* worst = nullptr;
  for (const auto& [names, judgment] : pairs) {
    if (judgment.verdict != Verdict::kOk) {
      out.Add(judgment.verdict, judgment.summary, judgment.advice);
    }
    worst = worst == nullptr || rank(judgment) > rank(*worst) ? &judgment : worst;
  }
  if (worst != nullptr && worst->verdict == Verdict::kOk) {
    out.Add(Verdict::kOk, "at worst, " + worst->summary);
  }
  // CheckMembers() reports the members that do not respond, so their pairs are not listed here.
  std::set<std::string> unmeasured;
  for (const MemberDiagnostics& from : facts.diagnostics.members()) {
    for (const MemberReport& to : facts.status.members()) {
      if (to.id() != from.id() && !to.version().empty() &&
          !pairs.contains({from.name(), to.name()})) {
        unmeasured.insert(std::min(from.name(), to.name()) + "-" +
                          std::max(from.name(), to.name()));
      }
    }
  }
  if (!unmeasured.empty()) {
    out.Add(Verdict::kUnknown,
            "not measured: " + Join({unmeasured.begin(), unmeasured.end()}, ", "),
            "Members probe each other every 4s. If this lasts, check the network between them.");
  } else if (facts.status.members_size() == 1) {
    out.Add(Verdict::kOk, "there is no other member");
  } else if (pairs.empty()) {
    out.Add(Verdict::kUnknown, "no other member responds", "Repair the members first.");
  }
}

PairJudgment JudgeRoundTrip(const MemberDiagnostics& from,
                            const PeerMeasurement& to,
                            bool settled) {
  const double seconds = to.round_trip_seconds();
  const double election = from.election_timeout_seconds();
  const auto milliseconds = static_cast<int64_t>(std::ceil(seconds * 1000));
  const Verdict verdict =
      VerdictOf(seconds >= election / 2, seconds > from.heartbeat_seconds() ||
                                             seconds * kRoundTripsPerElectionMin > election);
  // One fast probe proves that the link is fast, but one slow probe proves nothing.
  return {settled || verdict == Verdict::kOk ? verdict : Verdict::kUnknown, seconds,
          fmt::format("{} to {} and back takes {} (heartbeat {}, election {})", from.name(),
                      to.member(), LatencyText(seconds), LatencyText(from.heartbeat_seconds()),
                      LatencyText(election)),
          fmt::format("Look for an overloaded host or link. If the distance is the cause, give all "
                      "members at least --heartbeat-interval={} and --election-timeout={}.",
                      milliseconds, milliseconds * 10)};
}

void CheckNetwork(const ClusterFacts& facts, Findings& out) {
  for (const std::string& link : facts.status.broken_links()) {
    out.Add(Verdict::kWarning, link,
            "The members bypass this fault. Check the routes, firewalls, MTU and peer certificates "
            "between the two. See docs/recovery.md#a-link-is-broken.");
  }
  CheckPairs(facts, JudgeRoundTrip, out);
}

PairJudgment JudgeClocks(const MemberDiagnostics& from, const PeerMeasurement& to, bool settled) {
  const double skew = std::abs(to.clock_ahead_seconds());
  const bool ahead = to.clock_ahead_seconds() >= 0;
  const double error = to.clock_error_seconds();
  const bool vague =
      skew + error > kClockSkewSecondsMax || (!settled && error > from.heartbeat_seconds());
  return {skew - error > kClockSkewSecondsMax ? Verdict::kWarning
          : vague                             ? Verdict::kUnknown
                                              : Verdict::kOk,
          skew,
          fmt::format("the clock of {} is {} ahead of {}", ahead ? to.member() : from.name(),
                      LatencyText(skew), ahead ? from.name() : to.member()),
          "Synchronize the hosts with NTP. Raft does not depend on clocks, but certificates, JSON "
          "Web Tokens and restores to a point in time do."};
}

void CheckSettings(const ClusterFacts& facts, Findings& out) {
  const int members = facts.diagnostics.members_size();
  if (members < 2) {
    return facts.status.members_size() == 1
               ? out.Add(Verdict::kOk, "there is no other member")
               : out.Add(Verdict::kUnknown, "fewer than two members reported their settings",
                         "Repair or upgrade the members first.");
  }
  std::map<std::string, MembersByValue> flags;
  std::map<std::pair<std::string, std::string>, std::string> by_build;
  std::set<std::string> differ_within_build;
  for (const MemberDiagnostics& member : facts.diagnostics.members()) {
    for (const Setting& setting : member.settings()) {
      if (!setting.comparable().empty()) {
        flags[setting.name()][setting.comparable()].push_back(member.name());
        const auto first =
            by_build.try_emplace({setting.name(), member.commit()}, setting.comparable()).first;
        if (first->second != setting.comparable()) {
          differ_within_build.insert(setting.name());
        }
      }
    }
  }
  for (const auto& [name, values] : flags) {
    if (values.size() > 1 && !differ_within_build.contains(name)) {
      out.Add(Verdict::kUnknown, fmt::format("--{} is {}", name, DescribeValues(values)),
              "These members run different builds, whose defaults may differ. Finish the upgrade.");
    } else if (values.size() > 1) {
      out.Add(Verdict::kWarning, fmt::format("--{} is {}", name, DescribeValues(values)),
              "Give all members the same settings, or the cluster behaves differently depending on "
              "who leads and who serves a client. See docs/upgrade.md.");
    }
  }
  if (!out.has_finding()) {
    out.Add(Verdict::kOk,
            fmt::format("{} members agree on {}", members, Counted(std::ssize(flags), "setting")));
  }
}

// What all members together know about compaction.
struct CompactionState {
  std::vector<std::string> automatic, manual;  // The members with and without automatic compaction.
  CompactionFacts merged;

  explicit CompactionState(const DiagnosticsResponse& diagnostics) {
    for (const MemberDiagnostics& member : diagnostics.members()) {
      const CompactionFacts& own = member.compaction();
      (own.automatic() ? automatic : manual).push_back(member.name());
      // The member that has seen the most compactions, or has run the longest, knows best.
      if (std::pair(own.count(), own.idle_seconds()) >=
          std::pair(merged.count(), merged.idle_seconds())) {
        merged.set_count(own.count());
        merged.set_idle_seconds(own.idle_seconds());
      }
      merged.set_revision(std::max(merged.revision(), own.revision()));
      merged.set_compact_revision(std::max(merged.compact_revision(), own.compact_revision()));
      merged.set_restored_revision(std::max(merged.restored_revision(), own.restored_revision()));
      merged.set_emergencies(merged.emergencies() + own.emergencies());
    }
  }
  bool is_automatic() const { return !automatic.empty() && manual.empty(); }
  // A restore marks the store as compacted, which says nothing about who compacts it afterward.
  bool was_compacted() const { return merged.compact_revision() > merged.restored_revision(); }
  // Returns true if a client may well compact regularly, but has not had the time to begin.
  bool awaits_first_compaction() const {
    return automatic.empty() && !was_compacted() && merged.idle_seconds() < kFirstCompactionSeconds;
  }
  bool mostly_emergencies() const { return 2 * merged.emergencies() > merged.count(); }
  // Returns true if the members or a client compact regularly, so that the history stays bounded.
  bool is_regular() const {
    return is_automatic() || (was_compacted() && !mostly_emergencies() &&
                              (merged.idle_seconds() <= kUncompactedSecondsMax ||
                               merged.compact_revision() == merged.revision()));
  }
};

// Returns the verdict and the next step for a reason why emergency compaction is off.
std::pair<Verdict, std::string> JudgeObjection(CompactionFacts::Objection kind) {
  // No setting helps while a member runs etcd, and CheckVersions() reports the unfinished move.
  if (kind == CompactionFacts::ETCD_MEMBER || kind == CompactionFacts::TURNED_OFF) {
    return {Verdict::kOk, ""};
  }
  // The store then behaves as in etcd, and CheckCompaction() reports that nobody compacts it.
  if (kind == CompactionFacts::ONLY_COPY) {
    return {Verdict::kOk, ""};
  }
  // A report is missing for a moment after each start. Other checks name a lasting cause.
  if (kind == CompactionFacts::NOT_REPORTED) {
    return {Verdict::kUnknown, "Run this again when all members are running."};
  }
  if (kind == CompactionFacts::NEEDS_CONSENT) {
    return {Verdict::kWarning,
            "If history fills the store, writes are refused. With --emergency-compaction=true on "
            "all members, the oldest history is deleted instead, even within the retention. Set "
            "the flag to false if history matters more. See docs/space.md#the-space-rules."};
  }
  if (kind != CompactionFacts::SMALL_LIMIT) {
    return {Verdict::kUnknown, "Run this again when all members run the version of this tool."};
  }
  return {Verdict::kWarning,
          "If history fills the store, writes are refused. Raise that member's limit, which "
          "`mainstayctl quota status` shows. See docs/space.md#emergency-compaction."};
}

void ExplainEmergencyCompaction(const ClusterFacts& facts, Findings& out) {
  // An older member gives no kind for the same text.
  std::map<std::string, CompactionFacts::Objection> objections;
  for (const MemberDiagnostics& member : facts.diagnostics.members()) {
    auto& kind = objections[member.compaction().emergency_objection()];
    kind = std::max(kind, member.compaction().emergency_objection_kind());
  }
  objections.erase("");
  for (const auto& [objection, kind] : objections) {
    const auto [verdict, advice] = JudgeObjection(kind);
    out.Add(verdict, "emergency compaction is off, because " + objection, advice);
  }
}

void CheckCompaction(const ClusterFacts& facts, Findings& out) {
  const CompactionState state(facts.diagnostics);
  const CompactionFacts& all = state.merged;
  const std::string last = all.compact_revision() <= 0 ? "never compacted"
                           : !state.was_compacted()    ? "not compacted since the restore"
                           : all.count() > 0
                               ? fmt::format("compacted {} ago", SpanText(all.idle_seconds()))
                               : fmt::format("not compacted for {}", SpanText(all.idle_seconds()));
  const std::string summary = fmt::format(
      "{}; {}; {} of history",
      state.is_automatic()      ? "automatic"
      : state.automatic.empty() ? "not automatic"
                                : "automatic only on " + Join(state.automatic, ", "),
      last, Counted(all.revision() - std::max<int64_t>(all.compact_revision(), 1), "revision"));
  if (state.mostly_emergencies()) {
    out.Add(Verdict::kWarning,
            fmt::format("{}; {} because the store was almost full", summary,
                        Counted(all.emergencies(), "emergency compaction")),
            "Set a shorter --auto-compaction-retention, or raise --quota-backend-bytes. See "
            "docs/space.md#the-space-rules.");
  } else if (state.awaits_first_compaction()) {
    out.Add(Verdict::kUnknown, summary,
            "A Kubernetes API server first compacts ten minutes after it starts, so run this again "
            "later. Without Kubernetes, give all members --auto-compaction-retention=1h.");
  } else if (!state.is_automatic() && state.is_regular() && all.count() == 0) {
    out.Add(Verdict::kUnknown, summary,
            "No member has seen a compaction since it started. Run this again after the next one "
            "is due.");
  } else {
    out.Add(VerdictOf(false, !state.is_regular()), summary,
            "Give all members --auto-compaction-retention=1h. Under Kubernetes, check instead that "
            "the API server compacts every five minutes. See docs/space.md#compaction.");
  }
  ExplainEmergencyCompaction(facts, out);
}

// When the store reaches its quota if it keeps growing as it did.
struct Forecast {
  bool counts_history = false;  // If false, only the live data counts as growth.
  int64_t basis_seconds = 0;    // The period over which the growth was measured.
  double bytes_per_second = 0;
  int64_t seconds_left = INT64_MAX;  // The maximum stands for more than kForecastSecondsMax.

  // Returns true if the store is full soon enough for a warning, and the basis is long enough to
  // say so. Growth of less than an hour may be an import, and matters only if it is urgent.
  bool is_alarming() const {
    const int64_t warning_seconds =
        basis_seconds < kHourSeconds ? kQuotaFailureSeconds : kQuotaWarningSeconds;
    return basis_seconds >= kWarningBasisSecondsMin &&
           seconds_left < std::min(kHorizonToBasisRatio * basis_seconds, warning_seconds);
  }
};

// Extends the growth of the last `seconds`, or of all samples if they cover less. If the store is
// compacted regularly, the history rises and falls without growing. The caller then clears
// `counts_history`, and the history's peak counts as used. REQUIRES: `usage` has a sample.
Forecast ExtendGrowth(const UsageResponse& usage,
                      int64_t seconds,
                      bool counts_history,
                      int64_t quota) {
  const UsageSample& last = *usage.samples().rbegin();
  int begin = usage.samples_size() - 1;
  while (begin > 0 && last.time() - usage.samples(begin).time() < seconds) {
    --begin;
  }
  const UsageSample& first = usage.samples(begin);
  int64_t grown = last.live_bytes() - first.live_bytes();
  int64_t history = last.history_bytes();
  for (int i = begin; i + 1 < usage.samples_size(); ++i) {
    const int64_t before = usage.samples(i).history_bytes();
    if (counts_history) {
      // Do not let a single compaction hide the growth. Count only the rises of the history.
      grown += std::max<int64_t>(usage.samples(i + 1).history_bytes() - before, 0);
    } else {
      history = std::max(history, before);
    }
  }
  const int64_t basis = std::max<int64_t>(last.time() - first.time(), 0);
  const double rate = basis > 0 ? static_cast<double>(grown) / static_cast<double>(basis) : 0;
  const auto room = static_cast<double>(std::max<int64_t>(quota - last.live_bytes() - history, 0));
  return {counts_history, basis, rate,
          room < rate * kForecastSecondsMax ? std::llround(room / rate) : INT64_MAX};
}

// Returns the forecast from the last day, or that from the last hour if it is faster and alarming.
// REQUIRES: `facts` has a sample of the usage.
Forecast ForecastQuota(const ClusterFacts& facts, int64_t quota) {
  int64_t uptime = 0;
  for (const MemberDiagnostics& member : facts.diagnostics.members()) {
    uptime = std::max(uptime, member.uptime_seconds());
  }
  // A new cluster is filled first, and that growth does not last. So the first half of the uptime
  // is left out. Data that was loaded in ten minutes no longer counts after twenty.
  const auto extend = [&](int64_t seconds, bool counts_history) {
    return ExtendGrowth(*facts.usage, std::min(seconds, uptime / 2), counts_history, quota);
  };
  const CompactionState compaction(facts.diagnostics);
  bool counts_history = !compaction.is_regular();
  if (compaction.awaits_first_compaction()) {
    // The history grows only until that compaction, so it matters only if the store is full first.
    const int64_t due_in = kFirstCompactionSeconds - compaction.merged.idle_seconds();
    counts_history = extend(kHourSeconds, /*counts_history=*/true).seconds_left < due_in;
  }
  const Forecast day = extend(kDaySeconds, counts_history);
  const Forecast hour = extend(kHourSeconds, counts_history);
  return hour.is_alarming() && hour.bytes_per_second > day.bytes_per_second ? hour : day;
}

// Returns a text such as "full in 10h at the 3.6 MB/h that live data grew in the last 10h". It does
// not say when the store is full unless `with_outlook` is true.
std::string ForecastText(const Forecast& forecast, bool with_outlook) {
  const std::string basis = SpanText(forecast.basis_seconds);
  if (forecast.bytes_per_second <= 0) {
    return "no growth in the last " + basis;
  }
  const char* const what = forecast.counts_history ? "live data and history" : "live data";
  const std::string rate = SizeText(std::llround(forecast.bytes_per_second * kHourSeconds));
  if (!with_outlook) {
    return fmt::format("{} grew by {}/h in the last {}", what, rate, basis);
  }
  const int64_t left = forecast.seconds_left;
  const std::string outlook =
      left == 0 ? "no room for"
                : fmt::format("full in {} at", left == INT64_MAX ? "over a year" : SpanText(left));
  return fmt::format("{} the {}/h that {} grew in the last {}", outlook, rate, what, basis);
}

void CheckQuota(const ClusterFacts& facts, Findings& out) {
  if (!facts.usage.ok() || facts.usage->samples().empty()) {
    return AddFailedCall(facts.usage.ok() ? Internal("no samples") : facts.usage.status(), out);
  }
  // The member with the smallest quota is the first to refuse writes.
  int64_t quota = 0;
  for (const MemberReport& member : facts.status.members()) {
    if (member.quota_bytes() > 0 && (quota == 0 || member.quota_bytes() < quota)) {
      quota = member.quota_bytes();
    }
  }
  const UsageSample& now = *facts.usage->samples().rbegin();
  const int64_t used = now.live_bytes() + now.history_bytes();
  const MemberDiagnostics& fullest = *std::ranges::max_element(
      facts.diagnostics.members(), {}, &MemberDiagnostics::store_used_ratio);
  if (const double percent = 100 * fullest.store_used_ratio();
      percent >= kQuotaPercentMax && (quota == 0 || used * 100 / quota < kQuotaPercentMax)) {
    return out.Add(
        Verdict::kWarning,
        fmt::format("the store of {} has reached {:.0f}% of its limit", fullest.name(), percent),
        "Leases and users count too, and a small disk lowers the limit. Run `mainstayctl quota "
        "status`. See docs/space.md#the-store-is-full.");
  }
  if (quota == 0) {
    return out.Add(Verdict::kOk, SizeText(used) + " used; there is no quota");
  }
  const Forecast forecast = ForecastQuota(facts, quota);
  const std::string size =
      fmt::format("{} of {} used ({}%); ", SizeText(used), SizeText(quota), used * 100 / quota);
  const bool is_brief = forecast.basis_seconds < kFailureBasisSecondsMin;
  const Verdict verdict =
      VerdictOf(used >= quota || (!is_brief && forecast.seconds_left < kQuotaFailureSeconds),
                used * 100 / quota >= kQuotaPercentMax || forecast.is_alarming());
  if (verdict == Verdict::kOk && (is_brief || forecast.seconds_left < kQuotaWarningSeconds)) {
    return out.Add(Verdict::kUnknown, size + ForecastText(forecast, /*with_outlook=*/false),
                   "That period is too short for a forecast. Run this again later.");
  }
  out.Add(verdict, size + ForecastText(forecast, /*with_outlook=*/true),
          "Find what takes the space with `mainstayctl du`. Delete keys, compact, or raise "
          "the limit that `mainstayctl quota status` shows, such as --quota-backend-bytes. See "
          "docs/space.md#the-store-is-full.");
}

void CheckPrefixQuotas(const ClusterFacts& facts, Findings& out) {
  if (!facts.quotas.ok()) {
    return AddFailedCall(facts.quotas.status(), out);
  }
  const auto percent_of = [](int64_t used, int64_t limit) {
    return limit > 0 ? used * 100 / limit : 0;
  };
  for (const QuotaListResponse::Entry& entry : facts.quotas->quotas()) {
    std::pair<int64_t, std::string> fullest;
    for (const PrefixSpace& space : entry.prefixes()) {
      const int64_t percent = std::max(percent_of(space.live_bytes(), entry.quota().bytes()),
                                       percent_of(space.keys(), entry.quota().keys()));
      fullest = std::max(fullest, std::pair(percent, space.prefix()));
    }
    if (fullest.first >= kQuotaPercentMax) {
      out.Add(Verdict::kWarning,
              fmt::format("{} uses {}% of its quota", fullest.second, fullest.first),
              "Delete keys or raise the quota. `mainstayctl quota list` shows all prefixes. See "
              "docs/space.md#prefix-quotas.");
    } else if (entry.incomplete()) {
      out.Add(Verdict::kUnknown, entry.quota().pattern() + " matches too many prefixes to measure",
              "Check single prefixes with `mainstayctl quota status PREFIX`.");
    }
  }
  out.AddOkIfNone(facts.quotas->quotas().empty() ? "none is set" : "none is nearly used up");
}

void CheckDiskSpace(const ClusterFacts& facts, Findings& out) {
  std::string least;
  int64_t least_bytes = INT64_MAX;
  bool all_ok = true;
  const auto check = [&](const std::string& member, const char* flag, const FileSystemFacts& disk,
                         int64_t growth_bytes) {
    const int64_t needed = std::max(growth_bytes, kFreeDiskBytesMin);
    const std::string summary =
        fmt::format("{} has {} free for {}", member, SizeText(disk.free_bytes()), flag);
    if (disk.total_bytes() == 0) {
      out.Add(Verdict::kUnknown,
              fmt::format("{} cannot measure the free space for {}", member, flag),
              "Check that the directory exists and that the member may read it.");
    } else if (disk.free_bytes() < needed) {
      out.Add(Verdict::kWarning, fmt::format("{}, but may need {}", summary, SizeText(needed)),
              "Free space, or lower --quota-backend-bytes. A full disk refuses writes. "
              "See docs/space.md#the-disk-is-full.");
    } else if (disk.free_bytes() < least_bytes) {
      least_bytes = disk.free_bytes();
      least = summary;
    }
    all_ok = all_ok && disk.total_bytes() > 0 && disk.free_bytes() >= needed;
  };
  for (const MemberDiagnostics& member : facts.diagnostics.members()) {
    const auto& reports = facts.status.members();
    const auto own = std::ranges::find(reports, member.id(), &MemberReport::id);
    check(member.name(), "--data-dir", member.host().data_dir(),
          own == reports.end() ? 0 : own->quota_bytes() - own->live_bytes() - own->history_bytes());
    if (member.host().has_wal_dir()) {
      check(member.name(), "--wal-dir", member.host().wal_dir(), 0);
    }
  }
  if (all_ok) {
    out.Add(Verdict::kOk, "at worst, " + least);
  }
}

struct JudgedExpiry {
  Verdict verdict;
  int64_t expiry;
  std::string name;

  // Orders the worst first.
  bool operator<(const JudgedExpiry& other) const {
    return std::tie(other.verdict, expiry, name) < std::tie(verdict, other.expiry, other.name);
  }
};
using Expiries = std::set<JudgedExpiry>;

// Adds a finding for each certificate that expires soon, or else one for the first to expire.
void AddExpiries(const Expiries& expiries, int64_t now, const std::string& advice, Findings& out) {
  size_t shown = 0;
  for (const auto& [verdict, expiry, name] : expiries) {
    if (verdict == Verdict::kOk && shown > 0) {
      return;
    }
    if (shown++ == kCertificatesShown) {
      return out.Add(verdict, "more certificates expire soon", advice);
    }
    out.Add(verdict,
            fmt::format("{}{} {} {}", verdict == Verdict::kOk ? "at worst, " : "", name,
                        expiry > now ? "expires" : "expired", RelativeTime(expiry, now)),
            advice);
  }
}

// Old copies are the way back at first. Later they only keep what has been deleted since.
void CheckOldCopies(const ClusterFacts& facts, Findings& out) {
  constexpr int64_t kUsefulSeconds = int64_t{7} * 24 * 3600;
  for (const MemberDiagnostics& member : facts.diagnostics.members()) {
    std::vector<std::string> paths;
    int64_t age = 0;
    for (const OldCopy& copy : member.host().old_copies()) {
      paths.push_back(copy.path());
      age = std::max(age, copy.age_seconds());
    }
    if (!paths.empty()) {
      out.Add(VerdictOf(false, age > kUsefulSeconds),
              fmt::format("{} has kept old copies of the data for {}: {}", member.name(),
                          SpanText(age), Join(paths, ", ")),
              "They still hold the keys and Secrets that were deleted since. The member does not "
              "read them, so delete them unless you need that state.");
    }
  }
}

void CheckMemberCertificates(const ClusterFacts& facts, Findings& out) {
  for (const MemberDiagnostics& member : facts.diagnostics.members()) {
    for (const std::string& problem : member.invalid_certificates()) {
      out.Add(Verdict::kFailure, member.name() + " has an invalid certificate: " + problem,
              "Renew it, or restore its CA. See docs/tls.md#renew-certificates.");
    }
    if (member.tls_reload_failed()) {
      out.Add(Verdict::kWarning, member.name() + " cannot load a TLS file, so it could not restart",
              "Its server log names the file. See docs/tls.md#renew-certificates.");
    }
  }
  Expiries expiries;
  for (const MemberReport& member : facts.status.members()) {
    Expiries own;
    const auto add = [&, now = facts.status.time()](int64_t start, int64_t expiry) {
      own.insert({VerdictOf(now > RenewalOverdue(start, expiry), now > RenewalDue(start, expiry)),
                  expiry, "a certificate or CA of " + member.name()});
    };
    for (const CertificateValidity& certificate : member.certificates()) {
      add(certificate.start(), certificate.expiry());
    }
    if (own.empty() && member.certificate_expiry() > 0) {
      add(0, member.certificate_expiry());
    }
    if (!own.empty()) {
      expiries.insert(*own.begin());
    }
  }
  AddExpiries(expiries, facts.status.time(),
              "Renew it. Members load new files without a restart. See "
              "docs/tls.md#renew-certificates.",
              out);
  if (expiries.empty()) {
    out.Add(Verdict::kOk, "no examined member uses TLS");
  }
}

void CheckClientCertificates(const ClusterFacts& facts, Findings& out) {
  if (!facts.clients.ok()) {
    return AddFailedCall(facts.clients.status(), out);
  }
  // A client usually has many connections with one certificate. Name the host of only one of them.
  std::map<JudgedExpiry, std::string> hosts;
  const int64_t now = facts.status.time();
  for (const ClientConnection& connection : facts.clients->connections()) {
    if (connection.certificate_expiry() > 0) {
      const std::string& address = connection.client().address();
      const int64_t due =
          ClientRenewalDue(connection.certificate_start(), connection.certificate_expiry(),
                           now - connection.age_seconds());
      // Any client can present an old certificate, so that is never a failure of the cluster.
      hosts.try_emplace({VerdictOf(false, now > due), connection.certificate_expiry(),
                         connection.certificate_name()},
                        address.substr(0, address.rfind(':')));
    }
  }
  Expiries expiries;
  for (const auto& [certificate, host] : hosts) {
    if (certificate.verdict != Verdict::kOk || certificate.expiry > now) {
      expiries.insert({certificate.verdict, certificate.expiry,
                       fmt::format("the certificate \"{}\" from {}", certificate.name, host)});
    }
  }
  AddExpiries(
      expiries, facts.status.time(),
      "Renew it, and make the client reconnect. `mainstayctl clients` lists the connections.", out);
  if (expiries.empty()) {
    out.Add(Verdict::kOk, hosts.empty() ? "no connected client has a certificate"
                                        : "all were fresh when their clients connected");
  }
}

}  // namespace

std::string HealthLine(const ClusterStatusResponse& status) {
  const int tolerance = status.failure_tolerance();
  return fmt::format("{} of {} voters healthy; {}", status.healthy_voters(), status.voters(),
                     tolerance < 0    ? "no quorum"
                     : tolerance == 0 ? "cannot survive another failure"
                                      : fmt::format("can survive {} more failure{}", tolerance,
                                                    tolerance == 1 ? "" : "s"));
}

std::string Headline(const ClusterStatusResponse& status) {
  if (ShadowOf(status) != nullptr) {
    return "a shadow, which holds a copy of etcd";
  }
  if (std::ranges::none_of(status.report().findings(), [](const Finding& finding) {
        return finding.check() == "split" && finding.verdict() == "failure";
      })) {
    return HealthLine(status);
  }
  return fmt::format("SPLIT; this side has {} of its {}", status.healthy_voters(),
                     Counted(status.voters(), "voter"));
}

const ShadowVerdict* ShadowOf(const ClusterStatusResponse& status) {
  const bool is_shadow = status.members_size() == 1 && status.members(0).has_shadow();
  return is_shadow ? &status.members(0).shadow() : nullptr;
}

std::string ShadowLine(const ShadowVerdict& verdict, int64_t now) {
  if (!verdict.other_history().empty()) {
    return "keeps its copy, because etcd may have lost that data: " +
           EscapedText(verdict.other_history());
  }
  if (!verdict.difference().empty()) {
    return "first differed from etcd " + verdict.difference();
  }
  if (!verdict.etcd_alarm().empty()) {
    return fmt::format("in doubt from revision {} on, because etcd has raised an alarm: {}",
                       verdict.first_doubted_revision(), EscapedText(verdict.etcd_alarm()));
  }
  if (verdict.state() == "behind") {
    return verdict.current_time() == 0
               ? "behind; it has not caught up with etcd yet"
               : "behind; it was last current " + RelativeTime(verdict.current_time(), now);
  }
  const std::string next =
      fmt::format("the next comparison is due within {}",
                  SpanText(std::max<int64_t>(verdict.next_comparison_time() - now, 1)));
  if (verdict.last_equal_time() == 0) {
    return "unknown; this copy has not been compared yet; " + next;
  }
  const std::string extent =
      verdict.equal_revisions() == 0
          ? fmt::format("at revision {}, where it began", verdict.last_equal_revision())
          : fmt::format("for {} and {}", SpanText(verdict.equal_seconds()),
                        Counted(verdict.equal_revisions(), "revision"));
  std::string members;
  if (const int64_t equal = verdict.equal_members(); equal > 0 && verdict.etcd_voters() != 1) {
    members =
        fmt::format(" with {}{} of etcd's {}members", equal == 1 ? "only " : "", equal,
                    verdict.etcd_voters() == 0 ? "" : fmt::format("{} ", verdict.etcd_voters()));
  }
  return fmt::format("{}equal {}; compared {}{}; {}",
                     verdict.state() == "equal" ? "" : "unknown; it was ", extent,
                     RelativeTime(verdict.last_equal_time(), now), members, next);
}

std::string EtcdLine(const ShadowVerdict& verdict) {
  if (!verdict.other_history().empty()) {
    return "not followed";
  }
  if (verdict.endpoint().empty()) {
    return "not reached yet";
  }
  const int64_t size = verdict.etcd_size(), quota = verdict.etcd_quota();
  return fmt::format(
      "{} at revision {}; {}", EscapedText(verdict.endpoint()), verdict.etcd_revision(),
      quota == 0
          ? SizeText(size) + "; it reports no quota"
          : fmt::format("{} of {} ({}%)", SizeText(size), SizeText(quota), size * 100 / quota));
}

DoctorReport Examine(const ClusterFacts& facts) {
  struct Check {
    const char* name;
    void (*run)(const ClusterFacts&, Findings&);
    bool needs_diagnostics = false;
  };
  // Most checks concern a cluster that serves clients, which a shadow does not.
  static constexpr Check kShadowChecks[] = {{"shadow", CheckShadow},
                                            {"members", CheckMembers},
                                            {"disk-space", CheckDiskSpace, true},
                                            {"old-copies", CheckOldCopies},
                                            {"quota", CheckEtcdQuota}};
  static constexpr Check kChecks[] = {
      {"split", CheckSplit},
      {"quorum", CheckFailureTolerance},
      {"members", CheckMembers},
      {"addresses", CheckMisdirectedPeers},
      {"alarms", CheckAlarms},
      {"versions", CheckVersions},
      {"disk-speed", CheckSyncLatency, true},
      {"disk-space", CheckDiskSpace, true},
      {"old-copies", CheckOldCopies},
      {"network", CheckNetwork, true},
      {"clocks", [](const ClusterFacts& f, Findings& out) { CheckPairs(f, JudgeClocks, out); },
       true},
      {"settings", CheckSettings, true},
      {"compaction", CheckCompaction, true},
      {"quota", CheckQuota, true},
      {"prefix-quotas", CheckPrefixQuotas},
      {"member-certs", CheckMemberCertificates},
      {"client-certs", CheckClientCertificates}};
  Findings findings;
  using Checks = std::span<const Check>;
  for (const Check& check : ShadowOf(facts.status) ? Checks(kShadowChecks) : Checks(kChecks)) {
    findings.Begin(check.name);
    if (check.needs_diagnostics && facts.diagnostics.members().empty()) {
      findings.Add(Verdict::kUnknown, "no member reported its measurements", "Run this again.");
    } else {
      check.run(facts, findings);
    }
  }
  CheckBackups(facts.backups, findings);
  return findings.report();
}

}  // namespace mainstay::cmd
