// Tests the planner: a table of situations with the step that each must get, and random histories in
// which an undo must return exactly the fields that nobody has changed since.
#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <optional>
#include <random>
#include <string>
#include <vector>

#include "fmt/format.h"
#include "fmt/ranges.h"

#include "kube/fields.h"
#include "kube/objects.h"
#include "undo/plan/plan.h"

namespace mainstay::undo::planner_test {
namespace {

using Action = Step::Action;
using State = Step::State;

// `content` and `metadata` are JSON members. `metadata` ends with a comma.
std::string Object(std::string_view type,
                   std::string_view uid,
                   std::string_view content,
                   std::string_view metadata = "") {
  const size_t space = type.find(' ');
  return fmt::format(R"({{"apiVersion":"{}","kind":"{}","metadata":{{{}"uid":"{}"}},{}}})",
                     type.substr(0, space), type.substr(space + 1), metadata, uid, content);
}

std::string Config(std::string_view data,
                   std::string_view metadata = "",
                   std::string_view uid = "u") {
  return Object("v1 ConfigMap", uid, fmt::format(R"("data":{{{}}})", data), metadata);
}

// Returns the metadata of an object whose owner has `name` as its name and as its UID.
std::string OwnedBy(std::string_view name) {
  return fmt::format(R"("ownerReferences":[{{"name":"{0}","uid":"{0}"}}],)", name);
}

constexpr char kConfig[] = "/registry/configmaps/shop/web";
constexpr char kWidget[] = "/registry/a.io/widgets/shop/w";
constexpr char kJob[] = "/registry/jobs/shop/j";
constexpr char kDefinition[] =
    "/registry/apiextensions.k8s.io/customresourcedefinitions/widgets.a.io";
constexpr char kTerminating[] =
    R"("deletionTimestamp":"2026-01-01T00:00:00Z","finalizers":["a.io/guard"],)";

// A store in which the namespace shop exists.
struct Scene {
  Scene() {
    target.scope = Scope::kEntries;
    target.revision = 10;
    facts.revision = 40;
    facts.now_seconds = 1'800'000'000;
    facts.related["/registry/namespaces/shop"] = Object("v1 Namespace", "shop", R"("spec":{})");
  }

  // An empty value stands for an absent key.
  void Add(const std::string& key,
           const std::string& before,
           const std::string& after,
           const std::string& live) {
    const auto version = [&key](ValueFile& file, const std::string& value, int64_t created,
                                int64_t revision) {
      mvccpb::KeyValue kv;
      kv.set_key(key);
      kv.set_value(value);
      kv.set_create_revision(value.empty() ? 0 : created);
      kv.set_version(value.empty() ? 0 : 1);
      kv.set_mod_revision(revision);
      return file.Add(kv).value();
    };
    const int64_t created = before.empty() ? 20 : 5;
    target.items.push_back({.key = key,
                            .before = version(values, before, 5, 10),
                            .after = version(values, after, created, 20)});
    facts.live.push_back(
        version(facts.live_values, live, after.empty() ? 30 : created, live == after ? 20 : 30));
  }

  Plan Decide() const { return MakePlan(target, values, facts, choices).value(); }
  bool Tells(Topic topic) const {
    return std::ranges::contains(Decide().notices, topic, &Notice::topic);
  }

  Target target;
  ValueFile values;
  Facts facts;
  Choices choices;
};

struct Row {
  std::string name{}, key{}, before{}, after{}, live{};
  Action action = Action::kRevert;
  State state = State::kPending;
  Reason reason = Reason::kNone;
  void (*arrange)(Scene&) = [](Scene&) {};
};

void IncludeAll(Scene& scene) {
  scene.choices.included.insert(scene.target.items[0].key);
}

std::vector<Row> RowsOfChanges() {
  const std::string good = Config(R"("a":"good")"), bad = Config(R"("a":"bad")"),
                    newer = Config(R"("a":"newer")");
  const auto deletes = [](Scene& scene) { scene.choices.deletes_created = true; };
  const auto excludes = [](Scene& scene) { scene.choices.excluded.insert(kConfig); };
  const std::string frozen = Object("v1 ConfigMap", "u", R"("data":{"a":"bad"},"immutable":true)");
  return {{"untouched since", kConfig, good, bad, bad},
          {"already undone", kConfig, good, bad, good, Action::kRevert, State::kNeedless},
          {"changed again", kConfig, good, bad, newer, Action::kRevert, State::kSkipped,
           Reason::kChangedLater},
          {"changed again, but included", kConfig, good, bad, newer, Action::kRevert,
           State::kPending, Reason::kNone, IncludeAll},
          {"excluded", kConfig, good, bad, bad, Action::kRevert, State::kSkipped, Reason::kExcluded,
           excludes},
          {"immutable", kConfig, good, frozen, frozen, Action::kRevert, State::kSkipped,
           Reason::kRefused},
          {"deleted since", kConfig, good, bad, "", Action::kRestore, State::kSkipped,
           Reason::kDeletedLater},
          {"a plain key", "/app/x", "good", "bad", "bad"},
          {"a plain key that has changed again", "/app/x", "good", "bad", "newer", Action::kRevert,
           State::kSkipped, Reason::kChangedLater},
          {"created", kConfig, "", bad, bad, Action::kDelete, State::kShown},
          {"created, and to be deleted", kConfig, "", bad, bad, Action::kDelete, State::kPending,
           Reason::kNone, deletes},
          {"created, and edited since", kConfig, "", bad, newer, Action::kDelete, State::kSkipped,
           Reason::kChangedLater, deletes}};
}

std::vector<Row> RowsOfDeletions() {
  const std::string good = Config(R"("a":"good")"), dying = Config(R"("a":"good")", kTerminating);
  const std::string owned = Config(
      "",
      R"("ownerReferences":[{"apiVersion":"apps/v1","kind":"Deployment","name":"d","uid":"gone"}],)");
  const std::string widget = Object("a.io/v1 Widget", "w", R"("spec":{})");
  const std::string done = Object(
      "batch/v1 Job", "j",
      R"("spec":{"ttlSecondsAfterFinished":9},"status":{"conditions":[{"type":"Complete","status":"True"}]})");
  const std::string running = Object("batch/v1 Job", "j", R"("spec":{})");
  const auto drops_version = [](Scene& scene) {
    scene.facts.related[kDefinition] = Object("apiextensions.k8s.io/v1 CustomResourceDefinition",
                                              "d", R"("spec":{"versions":[{"name":"v2"}]})");
  };
  constexpr Action kRestore = Action::kRestore;
  constexpr State kSkipped = State::kSkipped;
  return {
      {"deleted", kConfig, good, "", "", kRestore},
      {"held by a finalizer", kConfig, good, "", dying, Action::kRescue},
      {"its name was reused", kConfig, good, "", Config(R"("b":"")", "", "other"), Action::kRevert,
       kSkipped, Reason::kReplacedLater},
      {"deleted a second time", kConfig, good, "", "", kRestore, kSkipped, Reason::kDeletedLater,
       [](Scene& scene) { scene.target.items[0].is_deleted_later = true; }},
      {"its namespace is gone", kConfig, good, "", "", kRestore, kSkipped,
       Reason::kNamespaceMissing, [](Scene& scene) { scene.facts.related.clear(); }},
      {"its owner is gone", kConfig, owned, "", "", kRestore, kSkipped, Reason::kOwnerGone,
       [](Scene& scene) { scene.facts.owners["gone"] = false; }},
      {"its definition is gone", kWidget, widget, "", "", kRestore, kSkipped, Reason::kNeedsObject},
      {"its version is dropped", kWidget, widget, "", "", kRestore, kSkipped,
       Reason::kVersionDropped, drops_version},
      {"its work is done", kJob, done, "", "", kRestore, kSkipped, Reason::kFinished},
      {"its work may be done", kJob, running, "", "", kRestore, kSkipped, Reason::kMayHaveFinished,
       [](Scene& scene) { scene.target.has_gap_since = true; }},
      {"its kind is unknown", "/registry/novelties/shop/n",
       Object("new.k8s.io/v1 Novelty", "n", R"("spec":{})"), "", "", kRestore, kSkipped,
       Reason::kUnknownKind},
      {"undelete overwrites nothing", "/app/x", "old", "", "new", kRestore, kSkipped,
       Reason::kExists, [](Scene& scene) { scene.target.scope = Scope::kMissing; }}};
}

TEST(PlannerTest, EachSituationGetsItsStep) {
  for (const std::vector<Row>& rows : {RowsOfChanges(), RowsOfDeletions()}) {
    for (const Row& row : rows) {
      SCOPED_TRACE(row.name);
      Scene scene;
      scene.Add(row.key, row.before, row.after, row.live);
      row.arrange(scene);
      const Plan plan = scene.Decide();
      ASSERT_FALSE(plan.steps.empty());
      EXPECT_EQ(plan.steps[0].action, row.action);
      EXPECT_EQ(plan.steps[0].state, row.state);
      EXPECT_EQ(plan.steps[0].why.reason, row.reason);
      EXPECT_EQ(plan.IsIncomplete(), IsFailure(row.reason));
    }
  }
}

TEST(PlannerTest, UndeleteOverwritesAReusedNameThatIsIncluded) {
  Scene scene;
  scene.target.scope = Scope::kMissing;
  scene.Add("/app/x", "old", "", "new");
  IncludeAll(scene);
  const Step step = scene.Decide().steps.at(0);
  EXPECT_EQ(step.state, State::kPending);
  EXPECT_EQ(step.value, "old");
}

TEST(PlannerTest, AnObjectThatSomeoneIsDeletingIsSkippedForThatReasonAlone) {
  Scene scene;
  scene.Add(kConfig, Config(R"("a":"good")"), Config(R"("a":"bad")"),
            Config(R"("a":"newer")", kTerminating));
  const Step step = scene.Decide().steps.at(0);
  EXPECT_EQ(step.why.reason, Reason::kDeletedLater);
  EXPECT_TRUE(step.kept_fields.empty());
}

TEST(PlannerTest, ACreatedOwnerLetsGoOfTheObjectThatItHasAdopted) {
  Scene scene;
  const std::string adopted = Config(R"("a":"bad")", OwnedBy("w"));
  const std::string widget = Object("a.io/v1 Widget", "w", R"("spec":{})");
  scene.Add(kConfig, Config(R"("a":"good")"), adopted, adopted);
  scene.Add(kWidget, "", widget, widget);
  const Step step = scene.Decide().steps.at(0);
  ASSERT_TRUE(step.is(Action::kRevert, State::kPending));
  EXPECT_TRUE(kube::ReadObjectMetadata(step.value).owners.empty()) << step.value;
}

TEST(PlannerTest, ControllersMustStopOnlyIfARestoredOwnerCouldCreateItsObjectsAgain) {
  const auto needs_stop = [](const std::string& key, const std::string& owner,
                             const std::string& live) {
    Scene scene;
    scene.Add("/registry/replicasets/shop/web-1",
              Object("apps/v1 ReplicaSet", "s", R"("spec":{})", OwnedBy("o")), "", "");
    scene.Add(key, owner, "", live);
    return scene.Decide().needs_stopped_controllers;
  };
  const std::string key = "/registry/deployments/shop/o";
  const std::string deployment = Object("apps/v1 Deployment", "o", R"("spec":{})");
  EXPECT_TRUE(needs_stop(key, deployment, ""));
  EXPECT_FALSE(needs_stop(key, deployment, deployment)) << "the owner is already back";
  EXPECT_FALSE(
      needs_stop("/registry/namespaces/o", Object("v1 Namespace", "o", R"("spec":{})"), ""))
      << "a namespace creates no ReplicaSet";
}

TEST(PlannerTest, AClaimIsNamedAsEndangeredOnlyWhileThePlanCanDeleteIt) {
  const std::string key = "/registry/persistentvolumeclaims/shop/data";
  const std::string claim = Object("v1 PersistentVolumeClaim", "c", R"("spec":{})");
  Scene scene;
  scene.Add(key, "", claim, claim);
  EXPECT_TRUE(scene.Tells(Topic::kDeletionWouldSpread));
  scene.choices.deletes_created = true;
  EXPECT_TRUE(scene.Tells(Topic::kDeletionSpreads));
  scene.choices.excluded.insert(key);
  EXPECT_FALSE(scene.Tells(Topic::kDeletionSpreads) || scene.Tells(Topic::kDeletionWouldSpread));
}

TEST(PlannerTest, AnEntryOfOnlyEncryptedObjectsMayLackTheirOwner) {
  Scene scene;
  scene.Add("/registry/secrets/shop/db", "k8s:enc:aescbc:v1:key:bytes", "", "");
  EXPECT_TRUE(scene.Tells(Topic::kOwnerUnreadable));
  scene.Add(kConfig, Config(""), "", "");
  EXPECT_FALSE(scene.Tells(Topic::kOwnerUnreadable));
}

TEST(PlannerTest, ARescuedObjectKeepsItsFinalizer) {
  Scene scene;
  scene.Add(kConfig, Config(""), "", Config("", kTerminating));
  const std::string value = scene.Decide().steps.at(0).value;
  EXPECT_FALSE(kube::ReadObjectMetadata(value).terminating);
  EXPECT_NE(value.find("a.io/guard"), std::string::npos);
}

TEST(PlannerTest, WhatAnObjectNeedsIsWrittenBeforeIt) {
  Scene scene;
  scene.Add("/registry/deployments/shop/web", Object("apps/v1 Deployment", "d", R"("spec":{})"), "",
            "");
  scene.Add(kWidget, Object("a.io/v1 Widget", "w", R"("spec":{})"), "", "");
  scene.Add(kConfig, Config(""), "", "");
  scene.Add(kDefinition,
            Object("apiextensions.k8s.io/v1 CustomResourceDefinition", "c",
                   R"("spec":{"versions":[{"name":"v1"}]})"),
            "", "");
  std::vector<size_t> order;
  for (const Step& step : scene.Decide().steps) {
    if (step.is(Action::kRestore, State::kPending)) {
      order.push_back(step.item);
    }
  }
  EXPECT_EQ(order, (std::vector<size_t>{3, 2, 1, 0}));
}

TEST(PlannerTest, APlanAnnouncesWhatKubernetesHasDoneMeanwhile) {
  const auto cron_job = [](std::string_view schedule) {
    return Object("batch/v1 CronJob", "c", fmt::format(R"("spec":{{"schedule":"{}"}})", schedule));
  };
  Scene scene;
  scene.Add("/registry/cronjobs/shop/clean", cron_job("@daily"), cron_job("@hourly"),
            cron_job("@hourly"));
  scene.Add("/registry/minions/worker", Object("v1 Node", "n", R"("spec":{})"), "", "");
  const std::vector<Notice> notices = scene.Decide().notices;
  EXPECT_EQ(std::ranges::count(notices, Notice{Topic::kScheduledJobsStay, {"shop", "clean"}}), 1);
  EXPECT_EQ(std::ranges::count(notices, Notice{Topic::kEvictionsStay}), 1);
}

TEST(PlannerTest, AHookThatWouldFailTheNextUpgradeGoesWithItsRecord) {
  Scene scene;
  const std::string record = Object("v1 Secret", "r", R"("data":{})");
  scene.facts.helm_records["/registry/secrets/shop/sh.helm.release.v1.web.v1"] = 5;
  scene.Add("/registry/secrets/shop/sh.helm.release.v1.web.v2", "", record, record);
  for (const std::string policy : {"hook-succeeded", "before-hook-creation,hook-succeeded", ""}) {
    const std::string hook = Config(
        "",
        fmt::format(
            R"("annotations":{{"helm.sh/hook":"pre-upgrade","helm.sh/hook-delete-policy":"{}"}},)",
            policy));
    scene.Add(kConfig + std::to_string(policy.size()), "", hook, hook);
  }
  std::map<size_t, State> states;
  for (const Step& step : scene.Decide().steps) {
    states[step.item] = step.state;
  }
  EXPECT_EQ(
      states,
      (std::map<size_t, State>{
          {0, State::kPending}, {1, State::kPending}, {2, State::kShown}, {3, State::kShown}}));
}

TEST(PlannerTest, APlanThatDoesNotFitSaysSo) {
  Scene scene;
  scene.Add("/app/x", std::string(5000, 'v'), "", "");
  scene.facts.space = {.used_bytes = 9000, .limit_bytes = 10'000, .history_bytes = 8000};
  EXPECT_EQ(scene.Decide().shortage.value_or(Shortage()).cause, Shortage::Cause::kNeedsCompaction);
  scene.facts.space.emergency_retention = std::chrono::seconds(1);
  EXPECT_FALSE(scene.Decide().shortage);
}

TEST(PlannerTest, NoCompactionIsCountedOnIfItWouldFreeTooLittle) {
  Scene scene;
  scene.Add("/app/x", std::string(5000, 'v'), "", "");
  scene.facts.space = {.used_bytes = 9000,
                       .limit_bytes = 10'000,
                       .history_bytes = 1000,
                       .emergency_retention = std::chrono::seconds(1)};
  EXPECT_EQ(scene.Decide().shortage.transform([](const Shortage& one) { return one.cause; }),
            Shortage::Cause::kTooSmall);
  scene.facts.space = {.used_bytes = 9000, .limit_bytes = 10'000, .is_etcd = true};
  EXPECT_EQ(scene.Decide().shortage.value_or(Shortage()).cause, Shortage::Cause::kEtcdQuota);
}

using Data = std::map<std::string, std::string>;

std::string ConfigOf(const Data& data) {
  std::vector<std::string> members;
  for (const auto& [name, value] : data) {
    members.push_back(fmt::format(R"("{}":"{}")", name, value));
  }
  return Config(fmt::format("{}", fmt::join(members, ",")));
}

Data DataOf(const std::string& value) {
  Data data;
  const kube::Field object = kube::DecodeObject(value).value_or(kube::Field());
  for (const char* name : {"a", "b", "c", "d"}) {
    if (object["data"][name].exists()) {
      data[name] = object["data"][name].text;
    }
  }
  return data;
}

// Sets or removes some fields.
Data Edited(Data data, std::mt19937& random) {
  for (const char* name : {"a", "b", "c", "d"}) {
    if (const auto draw = random() % 8; draw == 0) {
      data.erase(name);
    } else if (draw < 4) {
      data[name] = "v" + std::to_string(draw);
    }
  }
  return data;
}

// The model: a field that the action has changed goes back, unless it has changed again.
Data Undone(Data before, Data after, Data live, bool overwrites, bool& has_conflict) {
  for (const char* name : {"a", "b", "c", "d"}) {
    const bool is_conflict = live[name] != after[name] && live[name] != before[name];
    if (before[name] != after[name]) {
      has_conflict = has_conflict || (is_conflict && !overwrites);
      live[name] = is_conflict && !overwrites ? live[name] : before[name];
    }
  }
  std::erase_if(live, [](const auto& field) { return field.second.empty(); });
  return live;
}

TEST(PlannerTest, RandomHistoriesLoseNoLaterChange) {
  for (uint32_t seed = 1; seed <= 500; ++seed) {
    SCOPED_TRACE(seed);
    std::mt19937 random(seed);
    Scene scene, again;
    std::vector<Data> results, expected;
    std::vector<std::pair<std::string, std::string>> changes;
    bool has_conflict = false;
    for (int i = 0; i < 3; ++i) {
      const std::string key = kConfig + std::to_string(i);
      const Data before = Edited({}, random), after = Edited(before, random);
      const Data live = random() % 2 == 0 ? after : Edited(after, random);
      scene.Add(key, ConfigOf(before), ConfigOf(after), ConfigOf(live));
      changes.emplace_back(ConfigOf(before), ConfigOf(after));
      const auto choice = random() % 6;
      if (choice < 2) {
        (choice == 0 ? scene.choices.excluded : scene.choices.included).insert(key);
      }
      results.push_back(live);
      expected.push_back(choice == 0 ? live
                                     : Undone(before, after, live, choice == 1, has_conflict));
    }
    const Plan plan = scene.Decide();
    for (const Step& step : plan.steps) {
      results[step.item] = step.state == State::kPending ? DataOf(step.value) : results[step.item];
    }
    ASSERT_EQ(results, expected);
    ASSERT_EQ(plan.IsIncomplete(), has_conflict);

    // A second run finds nothing to write.
    for (size_t i = 0; i < results.size(); ++i) {
      again.Add(scene.target.items[i].key, changes[i].first, changes[i].second,
                ConfigOf(results[i]));
    }
    again.choices = scene.choices;
    ASSERT_FALSE(again.Decide().HasWork());
  }
}

}  // namespace
}  // namespace mainstay::undo::planner_test
