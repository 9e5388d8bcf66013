// Generates the table in docs/concepts/one-cluster.md: every way in which member 0 can start,
// against everything that members 1 and 2 can be. Each cell runs for both ways of creating a
// cluster, and with an early and a late first contact.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <array>
#include <string>

#include "fmt/format.h"

#include "tests/sim/lineage_rig.h"
#include "tests/sim/seed_count.h"

namespace mainstay::sim {
namespace {

enum class Own : uint8_t {
  kIntact,
  kTakenOver,  // The directory has no lineage ID, as after a takeover from etcd.
  kEmpty,
  kOld,            // The directory is an early copy. In a grown cluster, it knows no other member.
  kCopied,         // The directory is member 1's.
  kRestored,       // The restore names all three members.
  kRestoredAlone,  // The restore names only member 0.
  kForced,
  kForcedDespiteQuorum,
  kForcedByEtcd,
  kLeftoverFlag,  // --force-new-cluster has been among the flags since the first start.
};
constexpr std::array kOwnNames{"Intact",        "TakenOver",   "Empty",
                               "Old",           "Copied",      "Restored",
                               "RestoredAlone", "Forced",      "ForcedDespiteQuorum",
                               "ForcedByEtcd",  "LeftoverFlag"};

enum class Others : uint8_t {
  kQuorum,
  kEtcdQuorum,
  kOneLeft,
  kDown,
  kEmptied,    // Both have started empty, before member 0 starts.
  kRestored,   // Both were restored, before member 0 starts.
  kForced,     // Member 1 was forced, before member 0 starts. Member 2 is gone.
  kStrangers,  // Both belong to a cluster with another token, which lists member 0's address.
};
constexpr int kOthersCount = 8;

struct SplitCase {
  Own own;
  Others others;
  bool grown;  // The cluster began with member 0 alone, whose flags still say so.
  bool late;   // Member 0 is cut off at first, and a client writes to it if it serves.
};

// Who serves in the end: 1 = all as one cluster, M = only member 0, P = only its peers, - = nobody,
// B = both as two clusters. The rows follow Own, and the columns follow Others. A cell has the cases
// "static and early", "static and late", "grown and early" and "grown and late".
// clang-format off
constexpr std::array<std::string_view, kOwnNames.size()> kWhoServes{
//   quor etcd one  down empt rest forc stra
    "1111 1111 1111 ---- PP-- PPPP PPPP PPPP",  // Intact
    "1111 1111 1111 ---- PP-- PPPP PPPP PPPP",  // TakenOver
    "111P 111P ---M --MM 11-M PP1P PPBB PPBB",  // Empty
    "11PP 11PP 11MM --MM PPMM PPBB PPBB PPBB",  // Old
    "PPPP PPPP ---- ---- PP-- PPPP PPPP PPPP",  // Copied
    "PPPP PPPP ---- ---- PP-- 1111 PPPP PPPP",  // Restored
    "BBMM BBBB MMMM MMMM BBMM BBBB BBBB BBBB",  // RestoredAlone
    "PMPM PMPM MMMM MMMM PMMM PMBB PBPB BBBB",  // Forced
    "MMMM MMMM MMMM MMMM MMMM MMBB BBBB BBBB",  // ForcedDespiteQuorum
    "MMMM MMMM MMMM MMMM MMMM MMBB BBBB BBBB",  // ForcedByEtcd
    "1111 1111 1111 ---- PP-- PPPP PPPP PPPP",  // LeftoverFlag
};
// clang-format on

class SplitRig : public LineageRig {
 public:
  SplitRig(uint64_t seed, SplitCase which)
      : LineageRig(seed), case_(which), all_(node(0).options().initial_cluster) {}

  void Play() {
    ASSERT_NO_FATAL_FAILURE(CreateCluster());
    ASSERT_NO_FATAL_FAILURE(PrepareOwn());
    ASSERT_NO_FATAL_FAILURE(StartOthers());
    Pass(std::chrono::seconds(5));
    // An old copy that is the only voter elects itself within milliseconds. If a heartbeat came even
    // earlier, the member would simply catch up, and there would be no second cluster to test.
    const bool elects_itself = case_.own == Own::kOld && case_.grown;
    if (case_.late || elects_itself) {
      for (const int i : {1, 2}) {
        cluster.network.Cut(0, i);
        cluster.network.Cut(i, 0);
      }
    }
    Supervise(0);
    if (case_.late) {
      Pass(std::chrono::seconds(5));
      Write(1);
      cluster.network.HealAll();
    } else if (elects_itself) {
      Run(std::chrono::milliseconds(100));
      cluster.network.HealAll();
    }
    Pass(std::chrono::seconds(12));
  }

  // Returns the letter for kWhoServes.
  char WhoServes() {
    const int64_t before = Write(1, 1), own = Write(3), after = Write(1, 1);
    if (own == 0 || after == 0) {
      return own != 0 ? 'M' : after != 0 ? 'P' : '-';
    }
    return own == before + 3 && after == own + 1 ? '1' : 'B';
  }

  // Returns why two clusters may both serve, or an empty string if they may not.
  std::string_view Exception() {
    if (node(0).cluster_id() != node(1).cluster_id()) {
      return "another cluster ID makes a stranger, which must not stop a cluster";
    }
    if (node(0).server().Members()->members.size() == 1 &&
        node(1).server().Members()->members.size() == 1) {
      return "neither lists the other, so they never meet";
    }
    if (case_.others == Others::kEtcdQuorum && case_.own == Own::kRestoredAlone) {
      return "the restore must win, and etcd does not stop for one";
    }
    return "";
  }

  // Cuts member 0 off, and restarts all members that have stopped.
  void SeparateAgain() {
    for (const int i : {1, 2}) {
      cluster.network.Cut(0, i);
      cluster.network.Cut(i, 0);
    }
    Pass(std::chrono::seconds(5));
  }

  bool served_empty_store() const { return served_empty_store_; }

 private:
  void Pass(Span span) {
    for (Span passed{0}; passed < span; passed += Network::kRedial) {
      cluster.network.DialAll();
      Run(Network::kRedial);
      served_empty_store_ = served_empty_store_ || (node(0).ready() && RevisionOf(0) == 1);
    }
  }

  void Supervise(int i) {
    node(i).may_exit = true;
    if (!node(i).Start().ok()) {
      node(i).RestartUntilRunning();
    }
  }

  void AddMember(int i) {
    cluster.client_network.ChangeMembers(
        0, {.kind = member::MemberChange::Kind::kAdd, .peer_urls = {Network::PeerUrlOf(i)}},
        std::chrono::seconds(1), [this, i](const Response& response) {
          ASSERT_TRUE(response.ok());
          const auto& added = std::get<member::MembersResult>(response.body);
          member::JoinedCluster joined{added.members->cluster_id, added.changed, {}};
          for (const auto& [id, member] : added.members->members) {
            joined.members.push_back({id, member.peer_urls});
          }
          node(i).Replace(std::move(joined));
        });
    Run(std::chrono::seconds(1));
    ASSERT_TRUE(Serve({i}));
  }

  void CreateCluster() {
    member::Options& options = node(0).options();
    options.founder_wait = 3 * Network::kRedial;
    options.strict_reconfig_check = false;
    options.force_new_cluster = case_.own == Own::kLeftoverFlag;
    options.initial_cluster.resize(case_.grown ? 1 : 3);
    ASSERT_TRUE(Serve(case_.grown ? std::vector{0} : std::vector{0, 1, 2}));
    ASSERT_GT(Write(3), 0);
    early_copy_ = node(0).CopyDataDir();
    for (int i = 1; case_.grown && i < 3; ++i) {
      ASSERT_NO_FATAL_FAILURE(AddMember(i));
    }
    Run(std::chrono::seconds(2));
    BootstrapAndSave();
  }

  // Restores member `i` as one of the first `members` members, and leaves its flags as they are.
  void RestoreAs(int i, size_t members) {
    member::Options& options = node(i).options();
    options.join.reset();
    const auto flags = std::exchange(options.initial_cluster, all_);
    options.initial_cluster.resize(members);
    Restore(i, 0);
    options.initial_cluster = flags;
  }

  void PrepareOwn() {
    member::Options& options = node(0).options();
    switch (case_.own) {
      case Own::kIntact:
      case Own::kLeftoverFlag:
        return;
      case Own::kTakenOver:
        return RemoveLineageFile(0);
      case Own::kEmpty:
        return node(0).EraseDataDir();
      case Own::kOld:
        return node(0).PutDataDir(early_copy_);
      case Own::kCopied:
        return node(0).PutDataDir(node(1).CopyDataDir());
      case Own::kRestored:
        return RestoreAs(0, 3);
      case Own::kRestoredAlone:
        return RestoreAs(0, 1);
      case Own::kForcedByEtcd:
        cluster.network.ActAs(0, Network::Implementation::kEtcd);
        [[fallthrough]];
      case Own::kForcedDespiteQuorum:
        options.force_despite_quorum = true;
        [[fallthrough]];
      case Own::kForced:
        options.force_new_cluster = true;
    }
  }

  void StartOthers() {
    using enum Others;
    const Others others = case_.others;
    const int count = others == kDown ? 0 : others == kOneLeft || others == kForced ? 1 : 2;
    for (int i = 1; i <= count; ++i) {
      member::Options& options = node(i).options();
      options.force_new_cluster = others == kForced;
      if (others == kEmptied && options.join) {
        options.join->served_before = true;
      } else {
        options.join.reset();
      }
      if (others == kEtcdQuorum) {
        cluster.network.ActAs(i, Network::Implementation::kEtcd);
      } else if (others == kRestored) {
        RestoreAs(i, 3);
      } else if (others == kEmptied || others == kStrangers) {
        options.initial_cluster_token += others == kStrangers ? "-other" : "";
        node(i).EraseDataDir();
      }
      Supervise(i);
    }
  }

  const SplitCase case_;
  const std::vector<member::InitialMember> all_;
  std::map<std::string, std::string> early_copy_;
  bool served_empty_store_ = false;
};

// Plays one case, checks what must hold in every case, and returns who serves.
char PlaySplitCase(uint64_t seed, const SplitCase& which) {
  SCOPED_TRACE(fmt::format("column {}, grown {}, late {}", static_cast<int>(which.others),
                           which.grown, which.late));
  SplitRig rig(seed, which);
  rig.Play();
  const char who = rig.WhoServes();
  if (who == 'B') {
    EXPECT_NE(rig.Exception(), "") << "two lineages have met, and both keep serving";
  } else if (who != '1') {
    rig.SeparateAgain();
    // A refused --force-new-cluster takes effect once the quorum is out of sight.
    if (which.own != Own::kForced) {
      EXPECT_EQ(rig.WhoServes(), who) << "a member has forgotten why it must not serve";
    }
  }
  if (!which.late && which.others <= Others::kOneLeft) {
    EXPECT_FALSE(rig.served_empty_store());
  }
  EXPECT_THAT(rig.cluster.world.violations(), ::testing::IsEmpty());
  return who;
}

class SplitTest : public ::testing::TestWithParam<size_t> {};

TEST_P(SplitTest, OnlyTheSideThatTheTableNamesKeepsServing) {
  for (uint64_t seed = 1; seed <= SeedCount(2) && !HasFailure(); ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    std::string row;
    for (int others = 0; others < kOthersCount; ++others) {
      row += row.empty() ? "" : " ";
      for (const bool grown : {false, true}) {
        for (const bool late : {false, true}) {
          row += PlaySplitCase(seed * 100 + row.size(), {static_cast<Own>(GetParam()),
                                                         static_cast<Others>(others), grown, late});
        }
      }
    }
    EXPECT_EQ(row, kWhoServes[GetParam()]);
  }
}

INSTANTIATE_TEST_SUITE_P(EachStart,
                         SplitTest,
                         ::testing::Range(size_t{0}, kOwnNames.size()),
                         [](const auto& row) { return kOwnNames[row.param]; });

}  // namespace
}  // namespace mainstay::sim
