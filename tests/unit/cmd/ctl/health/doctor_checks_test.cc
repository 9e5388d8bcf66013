// Tests the judgments of `status --checks`. Each test spoils one fact of a healthy cluster.
#include "cmd/ctl/health/doctor_checks.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <functional>
#include <map>
#include <string>

#include "base/common/text.h"
#include "base/env/file_system.h"
#include "cmd/ctl/admin_output.h"

namespace mainstay::cmd {
namespace {

class DoctorTest : public ::testing::Test {
 protected:
  static constexpr int64_t kNow = 1'800'000'000, kMinute = 60, kHour = 3600, kDay = 86400;
  static constexpr int64_t kMegabyte = 1'000'000;

  DoctorTest() {
    facts_.backups.cluster = BackupResponse();
    facts_.status.set_time(kNow);
    facts_.status.set_voters(3);
    facts_.status.set_healthy_voters(3);
    facts_.status.set_failure_tolerance(1);
    for (uint64_t id = 1; id <= 3; ++id) {
      AddHealthyMember(id);
      AddBackupMember(id);
    }
    facts_.clients = ClientsResponse();
    facts_.quotas = QuotaListResponse();
    TakeLease(2, kHour);
    facts_.backups.reader = saver(2);
    facts_.backups.listing = BackupListing();
    facts_.backups.listing->add_histories()->set_current(true);
    lineage().add_backups()->set_time_ms(AgoMs(10 * kMinute));
    lineage().add_spans()->set_to_ms(AgoMs(0));
    SetSizes(kDay, [](int64_t) { return std::pair(100 * kMegabyte, kMegabyte); });
  }

  static int64_t AgoMs(int64_t seconds) { return (kNow - seconds) * 1000; }
  MemberBackups& saver(int number) { return *facts_.backups.cluster->mutable_members(number - 1); }
  BackupLineage& lineage() { return *facts_.backups.listing->mutable_histories(0); }

  void AddBackupMember(uint64_t id) {
    MemberBackups& own = *facts_.backups.cluster->add_members();
    own.set_id(id);
    own.set_name("m" + std::to_string(id));
    own.set_target("file:///backups");
    own.set_encrypted(true);
    own.add_key_ids("aa");
    own.set_time_ms(AgoMs(0));
    own.set_started_ms(AgoMs(kDay));
    own.set_lease_read_ms(AgoMs(0));
    own.set_interval_ms(kHour * 1000);
    own.set_log_interval_ms(5000);
    own.set_archives_wal(true);
    own.set_lease_holder_id(2);
  }

  void TakeLease(int number, int64_t seconds_ago) {
    saver(number).set_holds_lease(true);
    saver(number).set_lease_holder_id(saver(number).id());
    saver(number).set_lease_taken_ms(AgoMs(seconds_ago));
    saver(number).set_archived_ms(AgoMs(0));
  }

  void AddHealthyMember(uint64_t id) {
    MemberReport& status = *facts_.status.add_members();
    status.set_id(id);
    status.set_name("m" + std::to_string(id));
    status.set_version("Mainstay 0.4.0");
    status.set_presence(MemberReport::RESPONDS);
    status.set_quota_bytes(1000 * kMegabyte);
    status.set_certificate_expiry(kNow + 100 * kDay);
    status.set_last_backup(kNow - 10 * kMinute);
    MemberDiagnostics& own = *facts_.diagnostics.add_members();
    own.set_id(id);
    own.set_name(status.name());
    own.set_uptime_seconds(7 * kDay);
    own.set_heartbeat_seconds(0.1);
    own.set_election_timeout_seconds(1);
    own.set_backup_interval_seconds(kHour);
    own.mutable_syncs()->set_count(500);
    own.mutable_syncs()->set_window_seconds(45);
    own.mutable_syncs()->set_median_seconds(0.001);
    own.mutable_syncs()->set_p99_seconds(0.004);
    own.mutable_syncs()->set_slowest_seconds(0.03);
    own.mutable_compaction()->set_revision(5000);
    own.mutable_compaction()->set_compact_revision(4000);
    own.mutable_compaction()->set_count(10);
    own.mutable_compaction()->set_idle_seconds(3 * kMinute);
    own.mutable_host()->mutable_data_dir()->set_total_bytes(9000 * kMegabyte);
    own.mutable_host()->mutable_data_dir()->set_free_bytes(5000 * kMegabyte);
    own.add_settings()->set_value(status.name());  // A setting that may differ.
    own.add_settings()->set_name("max-txn-ops");
    own.mutable_settings(1)->set_comparable("128");
    for (uint64_t other = 1; other <= 3; ++other) {
      if (other != id) {
        PeerMeasurement& peer = *own.add_peers();
        peer.set_probes(3);
        peer.set_member("m" + std::to_string(other));
        peer.set_round_trip_seconds(0.001 * static_cast<double>(id));
      }
    }
  }

  // Sets one sample for each minute of the last `span` seconds. `sizes` returns the live bytes and the
  // history bytes for a number of seconds since the first sample.
  void SetSizes(int64_t span, const std::function<std::pair<int64_t, int64_t>(int64_t)>& sizes) {
    facts_.usage = UsageResponse();
    for (int64_t at = 0; at <= span; at += kMinute) {
      UsageSample& sample = *facts_.usage->add_samples();
      sample.set_time(kNow - span + at);
      sample.set_live_bytes(sizes(at).first);
      sample.set_history_bytes(sizes(at).second);
    }
  }

  // Like SetSizes(), for a cluster that began with the first sample. Its client compacts every five
  // minutes, beginning in the tenth.
  void SetNewCluster(int64_t age,
                     const std::function<std::pair<int64_t, int64_t>(int64_t)>& sizes) {
    SetSizes(age, sizes);
    const bool was_compacted = age > 10 * kMinute;
    for (MemberDiagnostics& own : *facts_.diagnostics.mutable_members()) {
      own.set_uptime_seconds(age);
      own.mutable_compaction()->set_compact_revision(was_compacted ? 4000 : -1);
      own.mutable_compaction()->set_count(was_compacted ? 1 : 0);
      own.mutable_compaction()->set_idle_seconds(was_compacted ? age % (5 * kMinute) : age);
    }
  }

  MemberReport& status(int number) { return *facts_.status.mutable_members(number - 1); }
  MemberDiagnostics& member(int number) { return *facts_.diagnostics.mutable_members(number - 1); }
  void ChangeCompaction(const std::function<void(CompactionFacts&)>& change) {
    for (int number = 1; number <= 3; ++number) {
      change(*member(number).mutable_compaction());
    }
  }
  void AddClient(const std::string& name, const std::string& address, int64_t expiry) {
    ClientConnection& connection = *facts_.clients->add_connections();
    connection.set_certificate_name(name);
    connection.set_certificate_expiry(expiry);
    connection.mutable_client()->set_address(address);
  }

  // Returns one line of the form "verdict: summary" for each finding of `check`. Also verifies what must
  // hold for every report.
  std::string Check(const std::string& check) const {
    const DoctorReport report = Examine(facts_);
    std::vector<std::string> lines;
    for (const Finding& finding : report.findings()) {
      EXPECT_EQ(finding.advice().empty(), finding.verdict() == "ok") << finding.summary();
      if (finding.check() == check) {
        lines.push_back(finding.verdict() + ": " + finding.summary());
      }
    }
    for (const std::string& line : Split(RenderDoctorReport(report), '\n')) {
      EXPECT_LE(line.size(), kOutputColumns) << line;
    }
    return Join(lines, "\n");
  }
  // Returns a matcher for a text that contains `part`.
  static auto Has(const char* part) { return ::testing::HasSubstr(part); }

  ClusterFacts facts_;
};

TEST_F(DoctorTest, AHealthyClusterPassesAndShowsItsFigures) {
  EXPECT_EQ(Examine(facts_).verdict(), "ok");
  EXPECT_THAT(Check("disk-speed"),
              Has("ok: m2: 500 WAL syncs in 45s: median 1.0ms, p99 4.0ms, slowest 30ms"));
  EXPECT_EQ(Check("network"),
            "ok: at worst, m3 to m1 and back takes 3.0ms (heartbeat 100ms, election 1.0s)");
  EXPECT_EQ(Check("settings"), "ok: 3 members agree on 1 setting");
  EXPECT_EQ(Check("compaction"), "ok: not automatic; compacted 3m ago; 1000 revisions of history");
  EXPECT_EQ(Check("quota"), "ok: 101 MB of 1.0 GB used (10%); no growth in the last 24h");
  EXPECT_EQ(Check("member-certs"), "ok: at worst, a certificate or CA of m1 expires in 100d");
}

TEST_F(DoctorTest, TheWorstFindingDecidesTheVerdict) {
  facts_.clients = absl::UnavailableError("down");
  EXPECT_EQ(Examine(facts_).verdict(), "unknown");
  status(3).set_version("etcd 3.7.4");
  EXPECT_EQ(Check("versions"), "warning: Mainstay 0.4.0 on m1, m2; etcd 3.7.4 on m3");
  EXPECT_EQ(Examine(facts_).verdict(), "warning");
  facts_.status.add_alarms("NOSPACE on m1");
  EXPECT_EQ(Examine(facts_).verdict(), "failure");
}

TEST_F(DoctorTest, JudgesTheNumberOfHealthyVoters) {
  facts_.status.set_voters(4);
  facts_.status.set_healthy_voters(4);
  EXPECT_THAT(Check("quorum"), Has("warning: 4 voters survive no more failures than 3"));
  facts_.status.set_voters(5);
  EXPECT_EQ(Check("quorum"), "warning: 4 of 5 voters healthy; can survive 1 more failure");
  facts_.status.set_healthy_voters(2);
  facts_.status.set_failure_tolerance(-1);
  EXPECT_EQ(Check("quorum"), "failure: 2 of 5 voters healthy; no quorum");
}

TEST_F(DoctorTest, ASplitThatAnyMemberReportsFailsAHealthyCluster) {
  EXPECT_EQ(Check("split"), "");
  status(3).set_split("m1 runs twice; stop the copy");
  EXPECT_EQ(Check("split"), "failure: m3 reports a split: m1 runs twice; stop the copy");
  const DoctorReport report = Examine(facts_);
  EXPECT_EQ(report.verdict(), "failure");
  EXPECT_THAT(report.findings(0).advice(), Has("docs/two-clusters.md#a-split-is-reported"));
  *facts_.status.mutable_report() = report;
  EXPECT_EQ(Headline(facts_.status), "SPLIT; this side has 3 of its 3 voters");
}

TEST_F(DoctorTest, APeerOfAnotherLineageAndEndpointsOfAnotherClusterAreASplit) {
  status(3).clear_version();
  status(3).set_problem("belongs to another cluster");
  status(3).set_presence(MemberReport::OTHER_CLUSTER);
  EXPECT_EQ(Check("split"), "") << "a stranger may have got the address";
  status(3).set_problem("belongs to another lineage");
  status(3).set_presence(MemberReport::OTHER_LINEAGE);
  facts_.split = absl::FailedPreconditionError("the members belong to different clusters");
  EXPECT_EQ(Check("split"),
            "failure: m3 belongs to another lineage\n"
            "failure: the members belong to different clusters");
}

TEST_F(DoctorTest, TheWordsOfAProblemDecideNoSplit) {
  status(3).clear_version();
  status(3).set_problem("belongs to another cluster");
  status(3).set_presence(MemberReport::SILENT);
  EXPECT_EQ(Check("split"), "");
  // An endpoint that runs 0.5.0 sends only the words.
  status(3).clear_presence();
  EXPECT_THAT(Check("split"), Has("unknown: the endpoint is too old to tell whether m3"));
  EXPECT_THAT(Check("members"), Has("warning: m3 belongs to another cluster"));
  *facts_.status.mutable_report() = Examine(facts_);
  EXPECT_EQ(Headline(facts_.status), HealthLine(facts_.status));
}

TEST_F(DoctorTest, TheKindOfAnAlarmDecidesTheAdvice) {
  const auto advice = [this] { return RenderFindings(Examine(facts_)); };
  facts_.status.add_alarms("an alarm");
  EXPECT_THAT(advice(), ::testing::AllOf(Has("the-store-is-full"), Has("a-store-is-damaged")));
  facts_.status.add_alarm_kinds(ClusterStatusResponse::NOSPACE);
  EXPECT_THAT(advice(), ::testing::AllOf(Has("disarm"), ::testing::Not(Has("a-store-is-damaged"))));
}

TEST_F(DoctorTest, AdvisesAMainstayLeaderForAMemberThatDoesNotCount) {
  status(2).set_displaced(true);
  status(2).set_problem("does not count toward a quorum");
  EXPECT_EQ(Check("members"), "warning: m2 does not count toward a quorum");
  EXPECT_THAT(RenderFindings(Examine(facts_)), Has("move-leader"));
}

TEST_F(DoctorTest, NamesEachMemberThatWasNotExaminedOnce) {
  facts_.diagnostics.mutable_members()->DeleteSubrange(1, 2);
  for (const char* name : {"m2", "m3"}) {
    MissingMember& missing = *facts_.diagnostics.add_missing();
    missing.set_name(name);
    missing.set_reason("runs etcd");
  }
  status(3).clear_version();
  status(3).set_problem("does not respond");
  EXPECT_EQ(Check("members"),
            "warning: m3 does not respond, so it was not examined\n"
            "unknown: m2 runs etcd, so it was not examined");
  EXPECT_THAT(Check("settings"), Has("unknown"));
  facts_.diagnostics.clear_members();
  EXPECT_EQ(Check("quota"), "unknown: no member reported its measurements");
}

TEST_F(DoctorTest, JudgesTheSyncLatencyOfEachMember) {
  SyncLatency& syncs = *member(2).mutable_syncs();
  syncs.set_p99_seconds(0.011);
  EXPECT_THAT(Check("disk-speed"), ::testing::ContainsRegex("ok: m1.*\nwarning: m2.*\nok: m3"));
  syncs.set_count(50);
  EXPECT_THAT(Check("disk-speed"), Has("m2: 50 WAL syncs in 45s: median 1.0ms, slowest"));
  EXPECT_THAT(Check("disk-speed"), Has("unknown: m2"));
  syncs.set_count(19);
  EXPECT_THAT(Check("disk-speed"), Has("unknown: m2"));
  syncs.set_p99_seconds(0.001);
  syncs.set_slowest_seconds(0.6);
  EXPECT_THAT(Check("disk-speed"), Has("warning: m2"));
  syncs.set_p99_seconds(0.6);
  EXPECT_THAT(Check("disk-speed"), Has("warning: m2"));
  syncs.set_count(500);
  EXPECT_THAT(Check("disk-speed"), Has("failure: m2"));
  syncs.set_disabled(true);
  EXPECT_THAT(Check("disk-speed"), Has("warning: m2 does not sync"));
}

TEST_F(DoctorTest, WarnsIfTheDiskWouldFillBeforeTheQuota) {
  member(2).mutable_host()->mutable_data_dir()->set_free_bytes(700 * kMegabyte);
  EXPECT_EQ(Check("disk-space"), "warning: m2 has 700 MB free for --data-dir, but may need 1.0 GB");
  status(2).set_live_bytes(400 * kMegabyte);
  EXPECT_EQ(Check("disk-space"), "ok: at worst, m2 has 700 MB free for --data-dir");
  member(1).mutable_host()->mutable_wal_dir();
  EXPECT_EQ(Check("disk-space"), "unknown: m1 cannot measure the free space for --wal-dir");
}

TEST_F(DoctorTest, ComparesRoundTripsWithBothTimeouts) {
  PeerMeasurement& to_m2 = *member(1).mutable_peers(0);
  to_m2.set_round_trip_seconds(0.15);
  member(1).set_election_timeout_seconds(5);
  EXPECT_EQ(Check("network"),
            "warning: m1 to m2 and back takes 150ms (heartbeat 100ms, election 5.0s)");
  member(1).set_heartbeat_seconds(0.2);
  EXPECT_THAT(Check("network"), Has("ok: at worst, m1 to m2"));
  member(1).set_election_timeout_seconds(1);
  EXPECT_THAT(Check("network"), Has("warning: m1 to m2"));
  to_m2.set_round_trip_seconds(0.5);
  EXPECT_THAT(Check("network"), Has("failure: m1 to m2"));
}

TEST_F(DoctorTest, NamesThePairsThatHaveNotBeenMeasured) {
  member(1).clear_peers();
  member(2).clear_peers();
  EXPECT_THAT(Check("network"), ::testing::EndsWith("\nunknown: not measured: m1-m2"));
}

TEST_F(DoctorTest, ASlowProbeIsNotMistakenForClockSkew) {
  PeerMeasurement& to_m2 = *member(1).mutable_peers(0);
  to_m2.set_clock_ahead_seconds(-1.4);
  EXPECT_EQ(Check("clocks"), "warning: the clock of m1 is 1.4s ahead of m2");
  to_m2.set_clock_error_seconds(1.4);
  EXPECT_THAT(Check("clocks"), ::testing::StartsWith("ok"));
}

TEST_F(DoctorTest, ListsDifferentSettingsWithoutControlCharacters) {
  member(3).mutable_settings(1)->set_comparable("\x1b[2J" + std::string(200, 'x'));
  EXPECT_THAT(Check("settings"), Has("warning: --max-txn-ops is \\x1b[2Jxx"));
  EXPECT_THAT(Check("settings"), Has("x on m3; 128 on m1, m2"));
  member(3).set_commit("older");
  EXPECT_THAT(Check("settings"), Has("unknown: --max-txn-ops"));
  // A member of an older version may lack a flag.
  member(3).mutable_settings()->RemoveLast();
  EXPECT_THAT(Check("settings"), ::testing::StartsWith("ok"));
}

TEST_F(DoctorTest, AcceptsCompactionsByMembersOrByAClient) {
  ChangeCompaction([](CompactionFacts& c) { c.set_idle_seconds(3 * kDay); });
  EXPECT_THAT(Check("compaction"), Has("warning: not automatic; compacted 3d ago"));
  ChangeCompaction([](CompactionFacts& c) { c.set_compact_revision(c.revision()); });
  EXPECT_THAT(Check("compaction"), ::testing::StartsWith("ok"));
  ChangeCompaction([](CompactionFacts& c) { c.set_compact_revision(-1); });
  member(1).mutable_compaction()->set_automatic(true);
  EXPECT_THAT(Check("compaction"), Has("warning: automatic only on m1; never compacted"));
  ChangeCompaction([](CompactionFacts& c) { c.set_automatic(true); });
  EXPECT_THAT(Check("compaction"), Has("ok: automatic; never compacted"));
}

TEST_F(DoctorTest, GivesANewClusterTimeForItsFirstCompaction) {
  ChangeCompaction([](CompactionFacts& c) {
    c.set_compact_revision(-1);
    c.set_count(0);
  });
  EXPECT_THAT(Check("compaction"), Has("unknown: not automatic; never compacted"));
  ChangeCompaction([](CompactionFacts& c) { c.set_idle_seconds(kHour); });
  EXPECT_THAT(Check("compaction"), Has("warning: not automatic; never compacted"));
}

TEST_F(DoctorTest, EmergencyCompactionsDoNotCountAsRegularOnes) {
  member(1).mutable_compaction()->set_emergencies(1);
  EXPECT_THAT(Check("compaction"), ::testing::StartsWith("ok"));
  member(2).mutable_compaction()->set_emergencies(9);
  EXPECT_THAT(Check("compaction"), ::testing::ContainsRegex("warning: .*10 emergency compactions"));
}

TEST_F(DoctorTest, WarnsUnlessEmergencyCompactionIsOffByChoice) {
  member(1).mutable_compaction()->set_emergency_objection("of a");
  for (const auto& [kind, verdict] : {std::pair(CompactionFacts::NEEDS_CONSENT, "warning"),
                                      {CompactionFacts::SMALL_LIMIT, "warning"},
                                      {CompactionFacts::TURNED_OFF, "ok"},
                                      {CompactionFacts::NOT_REPORTED, "unknown"},
                                      {CompactionFacts::OBJECTION_UNKNOWN, "unknown"}}) {
    member(1).mutable_compaction()->set_emergency_objection_kind(kind);
    EXPECT_THAT(
        Check("compaction"),
        ::testing::HasSubstr(std::string(verdict) + ": emergency compaction is off, because of a"));
  }
}

TEST_F(DoctorTest, AnUnfinishedTakeoverIsReportedOnlyAsMixedVersions) {
  status(3).set_version("etcd 3.7.4");
  member(1).mutable_compaction()->set_emergency_objection("member m3 runs etcd");
  member(1).mutable_compaction()->set_emergency_objection_kind(CompactionFacts::ETCD_MEMBER);
  // This member runs 0.5.0, and sends no kind.
  member(2).mutable_compaction()->set_emergency_objection("member m3 runs etcd");
  EXPECT_THAT(Check("compaction"), Has("ok: emergency compaction is off, because member m3 runs"));
  EXPECT_THAT(Check("compaction"), ::testing::Not(Has("unknown")));
  EXPECT_THAT(Check("versions"), Has("warning: "));
}

TEST_F(DoctorTest, AdvisesTheEmergencyCompactionFlagOnlyWhereItHelps) {
  const auto report_for = [this](CompactionFacts::Objection kind) {
    member(1).mutable_compaction()->set_emergency_objection("m3 objects");
    member(1).mutable_compaction()->set_emergency_objection_kind(kind);
    return RenderFindings(Examine(facts_));
  };
  EXPECT_THAT(report_for(CompactionFacts::NEEDS_CONSENT), Has("--emergency-compaction"));
  for (const auto kind : {CompactionFacts::ETCD_MEMBER, CompactionFacts::NOT_REPORTED,
                          CompactionFacts::SMALL_LIMIT, CompactionFacts::OBJECTION_UNKNOWN}) {
    EXPECT_THAT(report_for(kind), ::testing::Not(Has("--emergency-compaction")));
  }
}

TEST_F(DoctorTest, NeitherARestartNorARestoreCountsAsACompaction) {
  ChangeCompaction([](CompactionFacts& c) { c.set_count(0); });
  EXPECT_THAT(Check("compaction"), Has("unknown: not automatic; not compacted for 3m"));
  member(1).mutable_compaction()->set_restored_revision(4000);
  EXPECT_THAT(Check("compaction"), Has("unknown: not automatic; not compacted since the restore"));
  ChangeCompaction([](CompactionFacts& c) { c.set_idle_seconds(kHour); });
  EXPECT_THAT(Check("compaction"), Has("warning: not automatic; not compacted since the restore"));
}

TEST_F(DoctorTest, ASlowFirstProbeIsNoEvidence) {
  member(2).clear_peers();
  PeerMeasurement& to_m2 = *member(1).mutable_peers(0);
  to_m2.set_round_trip_seconds(0.7);
  for (const int probes : {1, 2}) {
    to_m2.set_probes(probes);
    EXPECT_EQ(Examine(facts_).verdict(), "unknown");
  }
  to_m2.set_probes(3);
  EXPECT_THAT(Check("network"), Has("failure: m1 to m2 and back takes 700ms"));
}

TEST_F(DoctorTest, TheFirstBackupGetsTimeButAVanishedOneFails) {
  lineage().clear_backups();
  EXPECT_EQ(Check("backups"), "failure: the target has no backup of this cluster");
  facts_.backups.reader.set_started_ms(AgoMs(30));
  EXPECT_EQ(Check("backups"), "unknown: no backup of this cluster is known yet");
  facts_.backups.reader.mutable_last_backup();
  EXPECT_EQ(Check("backups"), "failure: the target has no backup of this cluster");
}

TEST_F(DoctorTest, AHandoverOfTheBackupLeaseIsUnknownUntilItLasts) {
  saver(2).set_holds_lease(false);
  MissingMember& missing = *facts_.backups.cluster->add_missing();
  missing.set_name("m4");
  missing.set_reason("runs etcd");
  EXPECT_EQ(Check("backups"), "unknown: no responding member holds the backup lease; m4 runs etcd");
  lineage().mutable_spans(0)->set_to_ms(AgoMs(121));
  EXPECT_THAT(Check("backups"), Has("failure: no responding member"));
}

TEST_F(DoctorTest, AMemberWithAnObstacleDoesNotBlameTheTarget) {
  const auto advice = [this] { return RenderFindings(Examine(facts_)); };
  saver(2).set_archived_ms(AgoMs(600));
  EXPECT_THAT(advice(), Has("tests the target"));
  saver(2).set_obstacle("etcd may have lost this shadow's data");
  saver(2).set_obstacle_since_ms(AgoMs(600));
  EXPECT_THAT(advice(), Has("The backups continue"));
  EXPECT_THAT(advice(), ::testing::Not(Has("tests the target")));
}

TEST_F(DoctorTest, OnlyLastingHoldersThatReachTheirTargetsProveSeparateTargets) {
  TakeLease(1, 5);
  EXPECT_EQ(Examine(facts_).verdict(), "unknown");
  TakeLease(1, 20);
  EXPECT_EQ(Check("backup-setup"),
            "failure: the members write to separate targets: one for m1; one for m2, m3");
  saver(1).set_lease_read_ms(AgoMs(19));
  EXPECT_EQ(Examine(facts_).verdict(), "unknown");
  saver(1).add_errors()->set_step("log");
  EXPECT_EQ(Examine(facts_).verdict(), "warning");
  EXPECT_EQ(LeaseHolderOf(*facts_.backups.cluster)->name(), "m2");
}

TEST_F(DoctorTest, AHangingTargetFailsWithinAMinute) {
  facts_.backups.listing = absl::UnavailableError("slow");
  EXPECT_EQ(Examine(facts_).verdict(), "unknown");
  saver(2).set_lease_read_ms(AgoMs(41));
  EXPECT_THAT(Check("backups"), Has("failure: m2 has not read the target for 41s"));
}

TEST_F(DoctorTest, BackupKeysMayDifferOnlyAsInARotation) {
  saver(1).add_key_ids("bb");
  EXPECT_EQ(Examine(facts_).verdict(), "ok");
  saver(1).mutable_key_ids()->SwapElements(0, 1);
  EXPECT_EQ(Check("backup-setup"),
            "failure: the backup keys differ: ID aa on m2, m3; ID bb and aa on m1");
  saver(2).add_key_ids("bb");
  saver(3).add_key_ids("bb");
  EXPECT_EQ(Examine(facts_).verdict(), "ok");
  saver(3).clear_key_ids();
  EXPECT_THAT(Check("backup-setup"), ::testing::Not(Has("keys differ")));
  saver(3).set_encrypted(false);
  EXPECT_THAT(Check("backup-setup"), Has("no key on m3"));
}

TEST_F(DoctorTest, TheSawtoothOfTheHistoryIsNotGrowth) {
  // The samples begin right after a compaction, and end right before one.
  SetSizes(59 * kMinute,
           [](int64_t at) { return std::pair(100 * kMegabyte, at % 1800 * 300'000); });
  EXPECT_EQ(Check("quota"), "ok: 622 MB of 1.0 GB used (62%); no growth in the last 59m");
}

TEST_F(DoctorTest, TheForecastLeavesRoomForThePeakOfTheHistory) {
  // The history peaks at 174 MB and has just been compacted. The live data grows by 3.6 MB each hour.
  SetSizes(10 * kHour,
           [](int64_t at) { return std::pair(754 * kMegabyte + at * 1000, at % 1800 * 100'000); });
  EXPECT_EQ(Check("quota"),
            "warning: 790 MB of 1.0 GB used (79%); full in 10h at the 3.6 MB/h that live data grew "
            "in the last 10h");
}

TEST_F(DoctorTest, HistoryThatNobodyCompactsIsGrowth) {
  ChangeCompaction([](CompactionFacts& c) {
    c.set_compact_revision(-1);
    c.set_idle_seconds(7 * kDay);
  });
  SetSizes(kDay, [](int64_t at) { return std::pair(int64_t{0}, at * 1000); });
  EXPECT_THAT(Check("quota"),
              ::testing::ContainsRegex(
                  "warning: .* full in 10d at the 3.6 MB/h that live data and history"));
}

TEST_F(DoctorTest, TheForecastUsesRecentGrowthAndTheSmallestQuota) {
  SetSizes(kDay, [](int64_t at) {
    return std::pair(std::max<int64_t>(at - 23 * kHour, 0) * 100'000, int64_t{0});
  });
  EXPECT_THAT(Check("quota"),
              ::testing::ContainsRegex("warning: .* full in 106m at the 360 MB/h .* last 60m"));
  status(2).set_quota_bytes(540 * kMegabyte);
  EXPECT_THAT(Check("quota"), Has("failure: 360 MB of 540 MB used (66%); full in 30m"));
  status(2).set_quota_bytes(360 * kMegabyte);
  EXPECT_THAT(Check("quota"), Has("failure: 360 MB of 360 MB used (100%); no room for the 360"));
}

TEST_F(DoctorTest, AForecastFromAFewMinutesWarnsOnlyIfItIsUrgent) {
  SetSizes(2 * kMinute, [](int64_t at) { return std::pair(at * 10'000, int64_t{0}); });
  EXPECT_THAT(Check("quota"), ::testing::ContainsRegex("unknown: .* live data grew by 36 MB/h"));
  SetSizes(2 * kMinute, [](int64_t at) { return std::pair(at * kMegabyte, int64_t{0}); });
  EXPECT_THAT(Check("quota"), ::testing::ContainsRegex("warning: .* full in 14m"));
}

TEST_F(DoctorTest, TheFirstFillingOfAClusterIsNotExtendedIntoAForecast) {
  // The cluster gets 100 MB in its first ten minutes, and nothing afterward.
  const auto sizes = [](int64_t at) {
    return std::pair(std::min(at, 10 * kMinute) * 100 * kMegabyte / (10 * kMinute), int64_t{0});
  };
  for (int64_t age = kMinute; age <= kDay; age += age < kHour ? kMinute : kHour) {
    SetNewCluster(age, sizes);
    EXPECT_THAT(Check("quota"), ::testing::StartsWith(age < 20 * kMinute ? "unknown" : "ok"))
        << age;
    EXPECT_THAT(Check("quota"), ::testing::Not(Has("full in"))) << age;
  }
}

TEST_F(DoctorTest, HistoryThatAwaitsItsFirstCompactionIsNotGrowth) {
  // Without compactions, the history would fill the store in half an hour.
  const auto sizes = [](int64_t at) {
    const int64_t kept_seconds = at <= 10 * kMinute ? at : 5 * kMinute + at % (5 * kMinute);
    return std::pair(kMegabyte, kept_seconds * 550'000);
  };
  for (int64_t age = kMinute; age <= kHour; age += kMinute) {
    SetNewCluster(age, sizes);
    EXPECT_THAT(Check("quota"), ::testing::ContainsRegex("^(unknown|ok): .*no growth")) << age;
  }
}

TEST_F(DoctorTest, ReportsANewClusterThatIsAboutToBeFull) {
  SetNewCluster(3 * kMinute, [](int64_t at) { return std::pair(at * kMegabyte, int64_t{0}); });
  EXPECT_THAT(Check("quota"), ::testing::ContainsRegex("warning: .* full in 13m"));
  // The history fills the store before the first compaction.
  SetNewCluster(3 * kMinute, [](int64_t at) { return std::pair(int64_t{0}, at * 2 * kMegabyte); });
  EXPECT_THAT(Check("quota"), ::testing::ContainsRegex("warning: .* full in 5m .* and history"));
  SetNewCluster(20 * kMinute, [](int64_t at) { return std::pair(at * 400'000, int64_t{0}); });
  EXPECT_THAT(Check("quota"), ::testing::ContainsRegex("failure: .* full in 21m"));
}

TEST_F(DoctorTest, AForecastReachesFurtherTheLongerTheGrowthHasLasted) {
  const auto sizes = [](int64_t at) { return std::pair(at * 5000, int64_t{0}); };
  SetNewCluster(4 * kHour, sizes);
  EXPECT_EQ(Check("quota"),
            "unknown: 72 MB of 1.0 GB used (7%); live data grew by 18 MB/h in the last 2h");
  SetNewCluster(8 * kHour, sizes);
  EXPECT_THAT(Check("quota"), ::testing::ContainsRegex("warning: .* full in 47h"));
}

TEST_F(DoctorTest, WarnsOfAnAlmostFullStoreThatDoesNotGrow) {
  SetSizes(kDay, [](int64_t) { return std::pair(800 * kMegabyte, int64_t{0}); });
  EXPECT_THAT(Check("quota"), Has("warning: 800 MB of 1.0 GB used (80%); no growth"));
  facts_.usage = absl::UnavailableError("the store is faulty");
  EXPECT_THAT(Check("quota"), ::testing::ContainsRegex("unknown: .*the store is faulty"));
}

TEST_F(DoctorTest, ListsEachExpiringCertificateOnce) {
  status(2).set_certificate_expiry(kNow + 20 * kDay);
  EXPECT_EQ(Check("member-certs"), "warning: a certificate or CA of m2 expires in 20d");
  AddClient("old", "10.0.0.1:1", kNow - 5 * kHour);
  AddClient("api", "10.0.0.2:1", kNow + 10 * kDay);
  AddClient("api", "10.0.0.2:2", kNow + 10 * kDay);
  AddClient("new", "10.0.0.3:1", kNow + 90 * kDay);
  AddClient("", "10.0.0.4:1", 0);
  EXPECT_EQ(Check("client-certs"),
            "warning: the certificate \"old\" from 10.0.0.1 expired 5h ago\n"
            "warning: the certificate \"api\" from 10.0.0.2 expires in 10d");
  for (int i = 0; i < 50; ++i) {
    AddClient("node", "10.0.1.1:1", kNow + 11 * kDay + i);
  }
  EXPECT_EQ(Split(Check("client-certs"), '\n').size(), 11u);
}

TEST_F(DoctorTest, EachCertificateIsJudgedByItsOwnLifetime) {
  for (const auto& [left, verdict] :
       {std::pair(3 * kHour, "ok"), {2 * kHour, "warning"}, {kHour / 2, "failure"}, {kDay, "ok"}}) {
    status(1).clear_certificates();
    CertificateValidity& daily = *status(1).add_certificates();
    daily.set_start(kNow + left - kDay);
    daily.set_expiry(kNow + left);
    EXPECT_EQ(Examine(facts_).verdict(), verdict);
  }
  status(1).add_certificates()->set_expiry(kNow + 20 * kDay);
  EXPECT_EQ(Check("member-certs"), "warning: a certificate or CA of m1 expires in 20d");

  AddClient("daily", "10.0.0.1:1", kNow + kHour);
  ClientConnection& client = *facts_.clients->mutable_connections(0);
  client.set_certificate_start(kNow + kHour - kDay);
  EXPECT_THAT(Check("client-certs"), Has("warning"));
  client.set_age_seconds(10 * kHour);
  EXPECT_THAT(Check("client-certs"), Has("ok: "));
}

TEST_F(DoctorTest, ABackupBecomesOverdueWithoutAListing) {
  facts_.backups.listing = absl::UnavailableError("slow");
  saver(2).mutable_last_backup()->set_time_ms(AgoMs(3 * kHour));
  EXPECT_THAT(Check("backups"), Has("failure: the newest verified backup is 3h old"));
}

TEST_F(DoctorTest, BackupsThatARestoreWouldNotFindAreNotOk) {
  facts_.backups.listing->set_restore_problem("a restore needs --lineage 7");
  EXPECT_THAT(Check("backups"), Has("failure: a restore needs --lineage 7"));
}

TEST_F(DoctorTest, AFailedRoundIsAWarningUntilItLasts) {
  BackupError& error = *saver(2).add_errors();
  error.set_step("log");
  error.set_since_ms(AgoMs(40));
  EXPECT_EQ(Examine(facts_).verdict(), "warning");
  error.set_since_ms(AgoMs(41));
  EXPECT_EQ(Examine(facts_).verdict(), "failure");
}

TEST_F(DoctorTest, BackupsAreUnknownAfterAStartWithoutAQuorumUntilOneIsOverdue) {
  facts_.backups.cluster->mutable_members()->DeleteSubrange(1, 2);
  saver(1).set_leaderless(true);
  saver(1).clear_lease_read_ms();
  for (const auto& [uptime, verdict] : {std::pair(kHour, "unknown"), {3 * kHour, "failure"}}) {
    saver(1).set_started_ms(AgoMs(uptime));
    facts_.backups.reader = saver(1);
    EXPECT_EQ(Examine(facts_).verdict(), verdict);
  }
}

// Compares the checks with the shipped alert rules.
class AlertRulesTest : public DoctorTest {
 protected:
  void SetUp() override {
    const std::string text = ReadWholeFile(PosixFileSystem(), ALERT_RULES, 1 << 20).value();
    constexpr std::string_view kStart = "  - alert: Mainstay";
    std::string name;
    for (const std::string& line : Split(text, '\n')) {
      name = line.starts_with(kStart) ? line.substr(kStart.size()) : name;
      rules_[name] += line;
    }
    rules_.erase("");
  }

  // Expects the rule of `alert` to contain `condition`. plant(1) must then cause a finding with the
  // rule's check and severity, and plant(0), which stays just within the condition, must not.
  void ExpectEdge(const std::string& alert,
                  const char* condition,
                  const std::function<void(int)>& plant) {
    const std::string rule = rules_.at(alert);
    rules_.erase(alert);
    EXPECT_THAT(rule, Has(condition));
    const ClusterFacts healthy = facts_;
    for (const int beyond : {0, 1}) {
      plant(beyond);
      const DoctorReport report = Examine(facts_);
      bool found = false;
      for (const Finding& finding : report.findings()) {
        const std::string severity =
            finding.verdict() == "failure" ? "critical" : finding.verdict();
        found = found || rule.find(severity + ", check: " + finding.check() + "}") != rule.npos;
      }
      EXPECT_EQ(found, beyond == 1) << alert << "\n" << RenderFindings(report);
      facts_ = healthy;
    }
  }
  // Like ExpectEdge(), for a condition without a threshold.
  void ExpectState(const std::string& alert, const std::function<void()>& plant) {
    ExpectEdge(alert, "", [&plant](int beyond) {
      if (beyond == 1) {
        plant();
      }
    });
  }

  void ExpectMemberAlerts() {
    ExpectEdge("NoQuorum", "< 0 ", [&](int n) { facts_.status.set_failure_tolerance(-n); });
    ExpectEdge("FailureToleranceReduced", "< 0 ",
               [&](int n) { facts_.status.set_healthy_voters(3 - n); });
    for (const char* alert : {"MemberStalled", "StoreFaulty", "LogIncomplete"}) {
      ExpectState(alert, [&] {
        status(1).set_problem("is broken");
        status(1).set_faulty(true);
      });
    }
    ExpectState("LearnerDown", [&] { status(1).set_problem("does not respond"); });
    ExpectState("LearnerBehind", [&] { status(1).set_problem("is catching up"); });
    ExpectState("MemberOfAnotherHistory",
                [&] { status(1).set_presence(MemberReport::OTHER_LINEAGE); });
    ExpectState("SplitDetected", [&] { status(1).set_split("m3 runs twice"); });
    ExpectState("PeerMisdirected", [&] { status(1).set_misdirected("a peer URL is wrong"); });
    ExpectState("LinkBypassed", [&] { facts_.status.add_broken_links("m1 cannot connect to m2"); });
    ExpectState("BuildsDiffer", [&] { member(1).set_commit("other"); });
    ExpectEdge("StoreAlmostFull", ">= 0.8 ",
               [&](int n) { member(1).set_store_used_ratio(n == 1 ? 0.8 : 0.79); });
    ExpectEdge("PrefixQuotaNearlyUsed", ">= 0.8 ", [&](int n) {
      QuotaListResponse::Entry& entry = *facts_.quotas->add_quotas();
      entry.mutable_quota()->set_keys(100);
      entry.add_prefixes()->set_keys(79 + n);
    });
  }

  void ExpectCertificateAlerts(const std::string& suffix, const char* condition, int days) {
    const int64_t edge = kNow + days * kDay;
    ExpectEdge("Certificate" + suffix, condition,
               [&](int n) { status(1).set_certificate_expiry(edge - n); });
  }

  void ExpectBackupAlerts() {
    EXPECT_THAT(rules_.at("BackupTooOld"), Has("for: 30m"));
    ExpectEdge("BackupTooOld", "> 2 * max", [&](int n) {
      lineage().mutable_backups(0)->set_time_ms(AgoMs(2 * kHour + 30 * kMinute + n));
    });
    ExpectEdge("BackupLogBehind", "> 30 + 2 * max",
               [&](int n) { saver(2).set_archived_ms(AgoMs(30 + 2 * 5 + n)); });
    ExpectEdge("BackupsPilingUp", "> 1000000 ",
               [&](int n) { saver(2).set_undeleted_objects(n == 1 ? 1'000'001 : 1'000'000); });
    ExpectEdge("BackupTargetHangs", "> 30 + 2 * ",
               [&](int n) { saver(1).set_lease_read_ms(AgoMs(40 + n)); });
    ExpectState("BackupFailing", [&] { saver(1).add_errors()->set_step("log"); });
    ExpectEdge("BackupsStopped", R"(step!="prune")",
               [&](int n) { saver(2).add_errors()->set_step(n == 1 ? "backup" : "prune"); });
    ExpectState("BackupTargetsDiffer", [&] { TakeLease(1, kMinute); });
    ExpectState("BackupKeysDiffer", [&] { saver(1).set_key_ids(0, "bb"); });
  }

  // Turns the cluster into a shadow, so it must be the last of these functions to run.
  void ExpectShadowAlerts() {
    facts_.status.mutable_members()->DeleteSubrange(1, facts_.status.members_size() - 1);
    const auto shadow = [this] { return facts_.status.mutable_members(0)->mutable_shadow(); };
    shadow()->set_state("equal");
    ExpectState("ShadowDiffers", [&] { shadow()->set_state("different"); });
    ExpectState("ShadowNotCompared", [&] { shadow()->set_state("unknown"); });
    ExpectEdge("ShadowBehind", "> 300 ", [&](int n) {
      shadow()->set_state("behind");
      shadow()->set_current_time(kNow - 300 - n);
    });
    ExpectEdge("ShadowedEtcdAlmostFull", ">= 0.8 ", [&](int n) {
      shadow()->set_etcd_quota(100);
      shadow()->set_etcd_size(79 + n);
    });
    ExpectState("ShadowedEtcdLostData", [&] { shadow()->set_other_history("it is empty"); });
    rules_.erase("ShadowDown");  // A dead shadow cannot be examined.
  }

  std::map<std::string, std::string> rules_;  // The rules that have not been compared yet.
};

TEST_F(AlertRulesTest, EachAlertOnAStateHasAFindingWithItsThresholdAndSeverity) {
  ExpectMemberAlerts();
  ExpectBackupAlerts();
  ExpectCertificateAlerts("ExpiresSoon", "_due_timestamp_seconds < time()", 30);
  ExpectEdge("ClientCertificateExpiresSoon", "_due_timestamp_seconds[1h]) < time()",
             [&](int n) { AddClient("api", "10.0.0.1:1", kNow + 30 * kDay - n); });
  ExpectCertificateAlerts("AboutToExpire", "_overdue_timestamp_seconds < time()", 3);
  ExpectState("TlsReloadFailed", [&] { member(1).set_tls_reload_failed(true); });
  ExpectState("CertificateInvalid", [&] { member(1).add_invalid_certificates("a.crt: revoked"); });
  ExpectShadowAlerts();
  // The remaining alerts describe load or past events, which one look at the cluster cannot judge.
  rules_.erase("MemoryBudgetNearlyUsed");
  for (const auto& [name, rule] : rules_) {
    EXPECT_THAT(rule, ::testing::AllOf(Has("expr: increase("), ::testing::Not(Has("check:"))));
  }
}

}  // namespace
}  // namespace mainstay::cmd
