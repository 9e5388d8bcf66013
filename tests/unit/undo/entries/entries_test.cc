// Tests which writes form one entry. The times are given, so no test depends on a clock.
#include "undo/entries/entries.h"

#include <gtest/gtest.h>

#include <map>
#include <random>
#include <string>
#include <vector>

#include "fmt/format.h"

#include "kube/edits.h"

namespace mainstay::undo {
namespace {

using Positions = std::vector<size_t>;

constexpr char kPipeline[] = R"("labels":{"pipeline":"shop"},)";
constexpr char kTerminating[] = R"("deletionTimestamp":"now",)";
constexpr char kOfRelease[] =
    R"("annotations":{"meta.helm.sh/release-name":"web","meta.helm.sh/release-namespace":"a"},)";

// Records the writes to a store whose objects have their keys as UIDs.
class EntriesTest : public ::testing::Test {
 protected:
  // `manager` is empty for a write that leaves no trace in managedFields. `metadata` is JSON that
  // ends with a comma.
  void Put(const std::string& path, const std::string& manager, const std::string& metadata = "") {
    PutObject(
        path, manager, metadata,
        fmt::format(R"("apiVersion":"v1","kind":"ConfigMap","data":{{"n":{}}})", writes_.size()));
  }
  // Writes a Deployment that has only `replicas`.
  void Scale(const std::string& path, const std::string& manager, int replicas) {
    PutObject(path, manager, "",
              fmt::format(R"("apiVersion":"apps/v1","kind":"Deployment","spec":{{"replicas":{}}})",
                          replicas));
  }
  // Writes an object with the signature of the undo `run`.
  void Revert(const std::string& path, const std::string& run) {
    Record(path, fmt::format(R"({{"apiVersion":"v1","kind":"ConfigMap","metadata":{{"uid":"{}",)"
                             R"("managedFields":[{{"manager":"{}","subresource":"{}"}}]}}}})",
                             path, kube::kRevertManager, run));
  }
  void PutEncrypted(const std::string& path) {
    Record(path, fmt::format("k8s:enc:aescbc:v1:key:{}", writes_.size()));
  }
  void Delete(const std::string& path) { Record(path, ""); }
  void Pause(int64_t seconds) { now_ms_ += 1000 * seconds; }
  // Forgets the writes so far, as if they had happened before the listed time.
  void BeginHistory() {
    first_ = writes_.size();
    Pause(3600);
  }

  static std::string OwnedBy(const std::string& path) {
    return fmt::format(R"("ownerReferences":[{{"uid":"{}"}}],)", path);
  }
  static std::string HelmStatus(const std::string& status) {
    return fmt::format(R"("labels":{{"status":"{}"}},)", status);
  }

  std::span<const ObjectWrite> listed() const { return std::span(writes_).subspan(first_); }

  // Returns the actions of each entry. Checks that `revert --entry` finds the same ones.
  std::vector<Positions> Actions() const {
    std::vector<Positions> actions;
    for (const WriteGroup& group : GroupWrites(listed())) {
      const size_t first = group.actions.front();
      Positions again =
          FindNamedEntry(
              listed().subspan(first, std::max(group.last, group.actions.back()) - first + 1))
              .value_or(NamedEntry())
              .actions;
      for (size_t& position : again) {
        position += first;
      }
      EXPECT_EQ(again, group.actions);
      actions.push_back(group.actions);
    }
    return actions;
  }

  // Returns the writes that `revert --entry` undoes for `ranges`.
  Positions Undone(const std::vector<Revisions>& ranges) const {
    Positions undone;
    for (const Revisions& range : ranges) {
      const auto first = static_cast<size_t>(range.first - listed()[0].revision);
      const auto count = static_cast<size_t>(range.last - range.first + 1);
      for (const size_t position :
           FindNamedEntry(listed().subspan(first, count)).value_or(NamedEntry()).actions) {
        undone.push_back(first + position);
      }
    }
    return undone;
  }

  // Deletes two objects while a program works in their namespace, and then deletes one of its own.
  void DeleteBesideAWriter() {
    for (const char* path : {"configmaps/a/1", "configmaps/a/2", "configmaps/a/live"}) {
      Put(path, "loader");
    }
    BeginHistory();
    Put("configmaps/a/2", "writer");
    Put("configmaps/a/own", "writer");
    Delete("configmaps/a/1");
    Delete("configmaps/a/2");
    Put("configmaps/a/live", "writer");
    Delete("configmaps/a/own");
  }

 private:
  void PutObject(const std::string& path,
                 const std::string& manager,
                 const std::string& metadata,
                 const std::string& content) {
    if (!manager.empty()) {
      stamps_[path][manager] = writes_.size();
    }
    std::string entries;
    for (const auto& [name, time] : stamps_[path]) {
      entries += fmt::format(R"({}{{"manager":"{}","time":"{:04}"}})", entries.empty() ? "" : ",",
                             name, time);
    }
    Record(path, fmt::format(R"({{{},"metadata":{{{}"uid":"{}","managedFields":[{}]}}}})", content,
                             metadata, path, entries));
  }

  void Record(const std::string& path, const std::string& value) {
    mvccpb::Event event;
    *event.mutable_prev_kv() = store_[path];
    mvccpb::KeyValue& kv = *event.mutable_kv();
    kv.set_key("/registry/" + path);
    kv.set_value(value);
    kv.set_version(value.empty() ? 0 : event.prev_kv().version() + 1);
    kv.set_mod_revision(std::ssize(writes_) + 2);
    store_[path] = kv;
    writes_.push_back(ClassifyWrite(kube::Layout(), event));
    writes_.back().time_ms = now_ms_ += 10;
  }

  std::map<std::string, mvccpb::KeyValue> store_;
  std::map<std::string, std::map<std::string, size_t>> stamps_;
  std::vector<ObjectWrite> writes_;
  size_t first_ = 0;
  int64_t now_ms_ = 0;
};

TEST_F(EntriesTest, TwoToolsAtOnceMakeTwoEntries) {
  Put("configmaps/a/1", "kubectl-edit");
  Put("configmaps/b/1", "argocd");
  Put("configmaps/a/2", "kubectl-edit");
  Put("configmaps/b/2", "argocd");
  EXPECT_EQ(Actions(), (std::vector<Positions>{{0, 2}, {1, 3}}));
}

TEST_F(EntriesTest, OneToolInTwoNamespacesOrApplicationsMakesTwoEntries) {
  Put("configmaps/a/1", "kubectl-patch");
  Put("configmaps/b/1", "kubectl-patch");
  Put("configmaps/c/web", "kubectl-patch", R"("labels":{"app.kubernetes.io/name":"web"},)");
  Put("configmaps/c/mail", "kubectl-patch", R"("labels":{"app.kubernetes.io/name":"mail"},)");
  EXPECT_EQ(Actions(), (std::vector<Positions>{{0}, {1}, {2}, {3}}));
}

TEST_F(EntriesTest, APauseOrARepeatedKeyEndsAnEntry) {
  Put("configmaps/a/1", "kubectl");
  Pause(2);
  Put("configmaps/a/2", "kubectl");
  Pause(1);
  Put("configmaps/a/3", "kubectl");
  Put("configmaps/a/2", "kubectl");
  EXPECT_EQ(Actions(), (std::vector<Positions>{{0}, {1, 2}, {3}}));
}

TEST_F(EntriesTest, AWiderRangeJoinsTheEntriesOfOneTool) {
  Put("configmaps/a/1", "kubectl");
  Pause(60);
  Put("configmaps/a/2", "argocd");
  Put("configmaps/a/1", "kubectl");
  EXPECT_EQ(FindNamedEntry(listed()).value_or(NamedEntry()).actions, (Positions{0, 2}));
}

TEST_F(EntriesTest, ARangeThatBeginsWithDeletesLeavesTheUpdatesOfTheirManagersAlone) {
  DeleteBesideAWriter();
  EXPECT_EQ(Undone({{listed()[2].revision, listed()[5].revision}}), (Positions{2, 3}));
}

TEST_F(EntriesTest, AnEntryThatGroupsDifferentlyByItselfIsNamedInParts) {
  DeleteBesideAWriter();
  const std::vector<WriteGroup> groups = GroupWrites(listed());
  ASSERT_EQ(groups.size(), 2u);
  EXPECT_EQ(RangesOf(listed(), groups[0]).size(), 1u);
  EXPECT_EQ(groups[1].actions, (Positions{2, 3, 5}));
  EXPECT_EQ(Undone(RangesOf(listed(), groups[1])), (Positions{2, 3, 5}));
}

TEST_F(EntriesTest, TheRangesOfEachEntryUndoExactlyItsWritesWhileOthersWork) {
  std::mt19937 random(1);
  const std::vector<std::string> managers = {"loader", "writer", "kubectl-patch", ""};
  size_t entries = 0, in_parts = 0;
  for (int round = 0; round < 200; ++round) {
    std::vector<std::string> paths;
    for (int number = 0; number < 16; ++number) {
      paths.push_back(fmt::format("configmaps/{}/{}-{}", number % 4 ? "a" : "b", round, number));
      Put(paths.back(), managers[random() % 2], random() % 2 ? kPipeline : "");
    }
    BeginHistory();
    for (int step = 0; step < 25 && !paths.empty(); ++step) {
      const auto path = paths.begin() + static_cast<int>(random() % paths.size());
      if (random() % 5 < 2) {
        Delete(*path);
        paths.erase(path);
      } else {
        Put(*path, managers[random() % managers.size()], random() % 2 ? kPipeline : "");
      }
      Pause(random() % 8 == 0 ? 1 : 0);
    }
    for (const WriteGroup& group : GroupWrites(listed())) {
      const std::vector<Revisions> ranges = RangesOf(listed(), group);
      ASSERT_EQ(Undone(ranges), group.actions) << "round " << round;
      ++entries;
      in_parts += ranges.size() > 1 ? 1 : 0;
    }
  }
  EXPECT_GT(in_parts, 0u);
  EXPECT_LT(in_parts, entries / 4);
}

TEST_F(EntriesTest, ADeleteThatHasJoinedItsObjectsManagerIsOfferedToTheDeletesBesideIt) {
  for (const char* path : {"configmaps/a/1", "configmaps/a/early", "configmaps/b/1"}) {
    Put(path, "writer");
  }
  Put("configmaps/a/2", "loader");
  BeginHistory();
  Put("configmaps/a/old", "writer");
  Delete("configmaps/a/early");
  Pause(3);
  Put("configmaps/b/live", "writer");
  Delete("configmaps/b/1");
  Put("configmaps/a/live", "writer");
  Delete("configmaps/a/1");
  Delete("configmaps/a/2");
  ASSERT_EQ(Actions(), (std::vector<Positions>{{0, 1}, {2, 3}, {4, 5}, {6}}));
  const std::vector<WriteGroup> groups = GroupWrites(listed());
  EXPECT_EQ(FindStrayDeletes(listed(), groups, groups[3]), Positions{5});
  EXPECT_EQ(FindStrayDeletes(listed(), groups, groups[2]), Positions{});

  Revert("configmaps/a/2", "undo-1");
  std::vector<WriteGroup> later = GroupWrites(listed());
  EXPECT_EQ(FindStrayDeletes(listed(), later, later[3]), Positions{5});
  Revert("configmaps/a/1", "undo-2");
  later = GroupWrites(listed());
  EXPECT_EQ(FindStrayDeletes(listed(), later, later[3]), Positions{});
}

TEST_F(EntriesTest, DeletesAreOfferedWithThePutsOfKubectlButNotWithThoseOfAProgram) {
  for (const std::string manager : {"writer", "kubectl-client-side-apply"}) {
    Put("configmaps/a/1", manager);
    BeginHistory();
    Put("configmaps/b/live", manager);
    Delete("configmaps/a/1");
    const std::vector<WriteGroup> groups = GroupWrites(listed());
    ASSERT_EQ(groups.size(), 2u);
    EXPECT_EQ(groups[1].burst, manager == "writer" ? 1u : 0u);
  }
}

TEST_F(EntriesTest, ADeleteJoinsOnlyAToolThatManagedTheObject) {
  Put("configmaps/a/pruned", "kubectl-client-side-apply", kPipeline);
  Put("configmaps/a/other", "terraform");
  BeginHistory();
  Put("configmaps/a/kept", "kubectl-client-side-apply", kPipeline);
  Pause(4);
  Delete("configmaps/a/pruned");
  Delete("configmaps/a/other");
  EXPECT_EQ(Actions(), (std::vector<Positions>{{0, 1}, {2}}));
}

TEST_F(EntriesTest, DeletesOfOtherApplicationsOrOtherClusterWideKindsStayApart) {
  const std::vector<std::string> paths = {"configmaps/a/mail", "configmaps/a/unlabeled",
                                          "clusterroles/x", "storageclasses/y"};
  for (const std::string& path : paths) {
    Put(path, "kubectl", path == paths[0] ? R"("labels":{"app.kubernetes.io/name":"mail"},)" : "");
  }
  BeginHistory();
  for (const std::string& path : paths) {
    Delete(path);
  }
  EXPECT_EQ(Actions(), (std::vector<Positions>{{0}, {1}, {2}, {3}}));
}

TEST_F(EntriesTest, TheNameOfAnApplicationDoesNotLinkADeleteToOneOutsideNamespaces) {
  const std::string name = R"("labels":{"app.kubernetes.io/name":"queue"},)";
  Put("persistentvolumes/of-b", "kubectl", name);
  Put("statefulsets/a/queue", "kubectl", name);
  Put("clusterroles/shop", "kubectl", kPipeline);
  Put("roles/c/shop", "kubectl", kPipeline);
  BeginHistory();
  for (const char* path :
       {"persistentvolumes/of-b", "statefulsets/a/queue", "clusterroles/shop", "roles/c/shop"}) {
    Delete(path);
  }
  EXPECT_EQ(Actions(), (std::vector<Positions>{{0}, {1}, {2, 3}}));
}

TEST_F(EntriesTest, TheDeletionOfANamespaceIsNoPartOfTheApplyIntoIt) {
  Put("namespaces/a", "kubectl-client-side-apply");
  BeginHistory();
  Put("configmaps/a/1", "kubectl-client-side-apply");
  Delete("namespaces/a");
  EXPECT_EQ(Actions(), (std::vector<Positions>{{0}, {1}}));
}

TEST_F(EntriesTest, AHelmUpgradeIsOneEntryHoweverLongItWaits) {
  Put("secrets/a/sh.helm.release.v1.web.v2", "Helm", HelmStatus("pending-upgrade"));
  Pause(60);
  Put("configmaps/a/web", "helm", kOfRelease);
  Put("configmaps/b/unrelated", "kubectl");
  Pause(100);
  PutEncrypted("secrets/b/renewed");
  Pause(300);
  Put("secrets/a/sh.helm.release.v1.web.v2", "Helm", HelmStatus("deployed"));
  Put("secrets/a/sh.helm.release.v1.db.v1", "Helm", HelmStatus("pending-install"));
  EXPECT_EQ(Actions(), (std::vector<Positions>{{0, 1, 4}, {2}, {3}, {5}}));
}

TEST_F(EntriesTest, AnEncryptedSecretThatIsUpdatedOutOfHelmsOrderIsNotPartOfTheUpgrade) {
  for (const char* name : {"sh.helm.release.v1.web.v1", "web-early", "web-db", "web", "web-key"}) {
    PutEncrypted(std::string("secrets/a/") + name);
  }
  BeginHistory();
  PutEncrypted("secrets/a/web-early");
  PutEncrypted("secrets/a/sh.helm.release.v1.web.v2");
  Put("serviceaccounts/a/web", "helm", kOfRelease);
  PutEncrypted("secrets/a/web-db");
  Put("configmaps/a/web", "helm", kOfRelease);
  PutEncrypted("secrets/a/web");
  PutEncrypted("secrets/a/web-key");
  PutEncrypted("secrets/a/sh.helm.release.v1.web.v1");
  PutEncrypted("secrets/a/sh.helm.release.v1.web.v2");
  EXPECT_EQ(Actions(), (std::vector<Positions>{{0}, {1, 2, 3, 4, 7, 8}, {5}, {6}}));
}

TEST_F(EntriesTest, AHookDoesNotEndAnUpgradeWhoseRecordsAreEncrypted) {
  PutEncrypted("secrets/a/sh.helm.release.v1.web.v1");
  BeginHistory();
  PutEncrypted("secrets/a/sh.helm.release.v1.web.v2");
  PutEncrypted("secrets/a/sh.helm.release.v1.web.v2");
  Pause(60);
  Put("configmaps/a/web", "helm", kOfRelease);
  PutEncrypted("secrets/a/sh.helm.release.v1.web.v1");
  PutEncrypted("secrets/a/sh.helm.release.v1.web.v2");
  Pause(60);
  Put("configmaps/a/other", "helm");
  EXPECT_EQ(Actions(), (std::vector<Positions>{{0, 1, 2, 3, 4}, {5}}));
}

TEST_F(EntriesTest, AnEncryptedObjectJoinsTheDeletesOfTheApplicationThatItIsNamedAfter) {
  for (const char* path : {"configmaps/a/web-one", "configmaps/a/web-two"}) {
    Put(path, "kubectl", R"("labels":{"app.kubernetes.io/name":"web"},)");
  }
  PutEncrypted("secrets/a/web-key");
  PutEncrypted("secrets/a/mail-key");
  BeginHistory();
  Delete("configmaps/a/web-one");
  PutEncrypted("secrets/a/web-key");  // The garbage collector removes one of its two owners.
  Delete("configmaps/a/web-two");
  Delete("secrets/a/mail-key");
  Delete("secrets/a/web-key");
  EXPECT_EQ(Actions(), (std::vector<Positions>{{0, 1, 2, 4}, {3}}));
}

TEST_F(EntriesTest, AnEncryptedObjectJoinsTheNewCustomResourceThatMayHaveAdoptedIt) {
  for (const char* path : {"secrets/a/vault-key", "secrets/a/vault-tls", "secrets/a/other"}) {
    PutEncrypted(path);
  }
  BeginHistory();
  Put("example.com/databases/a/vault", "kubectl");
  for (const char* path : {"secrets/a/vault-key", "secrets/a/vault-tls", "secrets/a/other"}) {
    PutEncrypted(path);
  }
  EXPECT_EQ(Actions(), (std::vector<Positions>{{0, 1}, {2}, {3}}));
}

TEST_F(EntriesTest, ACascadeBelongsToItsDeletionHoweverLongItTakes) {
  Put("namespaces/a", "kubectl");
  Put("configmaps/a/1", "kubectl");
  Put("example.com/databases/b/main", "kubectl");
  Put("secrets/b/main", "operator", OwnedBy("example.com/databases/b/main"));
  BeginHistory();
  Put("namespaces/a", "", kTerminating);
  Pause(60);
  Delete("example.com/databases/b/main");
  Pause(60);
  Delete("configmaps/a/1");
  Delete("secrets/b/main");
  Delete("namespaces/a");
  EXPECT_EQ(Actions(), (std::vector<Positions>{{0}, {1}}));
  const std::vector<WriteGroup> groups = GroupWrites(listed());
  EXPECT_EQ(groups[0].consequences, Positions{2});
  EXPECT_EQ(groups[1].consequences, Positions{3});
}

TEST_F(EntriesTest, ARolloutIsAConsequenceAndOtherPodsAreNoEntry) {
  Put("deployments/a/web", "kubectl");
  Put("replicasets/a/web-2", "kube-controller-manager", OwnedBy("deployments/a/web"));
  Put("pods/a/web-2-x", "kube-controller-manager", OwnedBy("replicasets/a/web-2"));
  Put("pods/a/job-x", "kube-controller-manager", OwnedBy("jobs/a/job"));
  Delete("pods/a/job-x");
  EXPECT_EQ(Actions(), (std::vector<Positions>{{0}}));
  EXPECT_EQ(GroupWrites(listed())[0].consequences, (Positions{1, 2}));
}

TEST_F(EntriesTest, AnEntryIsUndoneOnceAllOfItsChangesAre) {
  Put("configmaps/a/1", "kubectl");
  Put("configmaps/a/2", "kubectl");
  BeginHistory();
  Put("configmaps/a/1", "kubectl");
  Put("configmaps/a/2", "kubectl");
  Put("configmaps/a/new", "kubectl");
  Put("configmaps/a/1", "mainstayctl-revert");
  std::vector<WriteGroup> groups = GroupWrites(listed());
  ASSERT_EQ(groups.size(), 2);
  EXPECT_EQ(groups[1].undoes, 0);
  EXPECT_FALSE(groups[0].undone_by);

  Pause(60);
  Put("configmaps/a/2", "mainstayctl-revert");
  Pause(60);
  Delete("configmaps/a/new");  // The operator runs the kubectl command that the undo has printed.
  groups = GroupWrites(listed());
  ASSERT_EQ(groups.size(), 4);
  EXPECT_EQ(groups[0].undone_by, 2);
  EXPECT_EQ(groups[3].undoes, 0);
}

TEST_F(EntriesTest, AnUndoBelongsToTheEntryThatAddedItsItemToAList) {
  Put("configmaps/a/1", "installer");
  BeginHistory();
  Put("configmaps/a/1", "first", R"("list":["one"],)");
  Put("configmaps/a/1", "second", R"("list":["one","two"],)");
  Put("configmaps/a/1", kube::kRevertManager, R"("list":["two"],)");
  const std::vector<WriteGroup> groups = GroupWrites(listed());
  ASSERT_EQ(groups.size(), 3u);
  EXPECT_EQ(groups[2].undoes, 0u);
  EXPECT_EQ(groups[1].undone_by, std::nullopt);
}

TEST_F(EntriesTest, TwoVerbsOfKubectlAreNotOfferedAsOneAction) {
  Put("configmaps/a/1", "kubectl-patch");
  Put("configmaps/b/1", "kubectl-annotate");
  Put("configmaps/c/1", "kubectl-patch");
  const std::vector<WriteGroup> groups = GroupWrites(listed());
  ASSERT_EQ(groups.size(), 3u);
  EXPECT_EQ(groups[1].burst, 1u);
  EXPECT_EQ(groups[2].burst, 0u);
}

TEST_F(EntriesTest, AnObjectThatReturnsWithItsUidIsAnUndoAndNotItsManagersWork) {
  Put("configmaps/a/1", "helm");
  BeginHistory();
  Delete("configmaps/a/1");
  Put("configmaps/a/1", "");
  const std::vector<WriteGroup> groups = GroupWrites(listed());
  ASSERT_EQ(groups.size(), 2);
  EXPECT_EQ(groups[1].undoes, 0);
  EXPECT_FALSE(groups[1].can_be_named);
}

TEST_F(EntriesTest, ADeleteIsNoConsequenceOfAnEditOfItsNamespace) {
  Put("namespaces/a", "installer");
  Put("configmaps/a/1", "installer");
  BeginHistory();
  Put("namespaces/a", "kubectl-label");
  Pause(60);
  Delete("configmaps/a/1");
  EXPECT_EQ(Actions(), (std::vector<Positions>{{0}, {1}}));
}

TEST_F(EntriesTest, ADeletionThatIsCalledOffIsUndone) {
  Put("configmaps/a/1", "installer");
  BeginHistory();
  Put("configmaps/a/1", "", kTerminating);
  Put("configmaps/a/1", "");
  const std::vector<WriteGroup> groups = GroupWrites(listed());
  ASSERT_EQ(groups.size(), 2u);
  EXPECT_EQ(groups[0].undone_by, 1u);
}

TEST_F(EntriesTest, ADeleteCompletesAnUndoAlthoughAFinalizerHoldsTheObject) {
  Put("configmaps/a/1", "kubectl");
  BeginHistory();
  Put("configmaps/a/1", "kubectl");
  Put("configmaps/a/new", "kubectl");
  Revert("configmaps/a/1", "undo-1");
  Pause(60);
  Put("configmaps/a/new", "", kTerminating);
  const std::vector<WriteGroup> groups = GroupWrites(listed());
  ASSERT_EQ(groups.size(), 3u);
  EXPECT_EQ(groups[2].undoes, 0u);
}

TEST_F(EntriesTest, TwoUndosInOneNamespaceAreTakenBackSeparately) {
  Revert("configmaps/a/1", "undo-1");
  Revert("configmaps/a/2", "undo-2");
  Revert("configmaps/a/3", "undo-1");
  EXPECT_EQ(Actions(), (std::vector<Positions>{{0, 2}, {1}}));
}

TEST_F(EntriesTest, TwoEditsOfOneObjectAreNotOfferedAsOneAction) {
  Put("configmaps/a/1", "kubectl-patch");
  Put("configmaps/a/1", "kubectl-patch");
  const std::vector<WriteGroup> groups = GroupWrites(listed());
  ASSERT_EQ(groups.size(), 2u);
  EXPECT_EQ(groups[1].burst, 1u);
}

TEST_F(EntriesTest, AWiderRangeHasTheReplicasThatTheToolHasSetButNotThoseOfAnAutoscaler) {
  Scale("deployments/a/web", "kubectl-create", 2);
  Scale("deployments/a/mail", "kubectl-create", 2);
  BeginHistory();
  Put("configmaps/a/1", "kubectl-edit");
  Pause(60);
  Scale("deployments/a/mail", "", 5);
  Scale("deployments/a/web", "kubectl-edit", 0);
  EXPECT_EQ(FindNamedEntry(listed()).value_or(NamedEntry()).actions, (Positions{0, 2}));
}

TEST_F(EntriesTest, AnEncryptedObjectIsNotNamedAfterADeleteWithoutAnApplication) {
  Put("configmaps/a/1", "kubectl");
  PutEncrypted("roles/a/-reader");  // The name of a role may begin with a hyphen.
  BeginHistory();
  Delete("configmaps/a/1");
  Delete("roles/a/-reader");
  EXPECT_EQ(Actions(), (std::vector<Positions>{{0}, {1}}));
}

}  // namespace
}  // namespace mainstay::undo
