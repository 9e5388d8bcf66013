// Implements `undelete`: its flags, its output and its question. The library cmd/undelete does the
// work.
#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <memory>
#include <optional>
#include <utility>

#include "base/common/go_text.h"
#include "base/common/json_writer.h"
#include "base/common/log.h"
#include "base/common/text.h"
#include "cmd/ctl/admin_output.h"
#include "cmd/ctl/commands.h"
#include "cmd/ctl/inspect/entry_list.h"
#include "cmd/ctl/inspect/object_key.h"
#include "cmd/ctl/recovery/undo_changes.h"
#include "cmd/ctl/recovery/undo_support.h"
#include "cmd/undelete/change_search.h"
#include "cmd/undelete/plan.h"
#include "cmd/undelete/room.h"
#include "cmd/undelete/saved_plan.h"
#include "cmd/undelete/writer.h"
#include "cmd/utl/local_snapshot.h"
#include "cmd/utl/snapshot_source.h"
#include "kube/layout.h"
#include "kube/objects.h"
#include "kube/schema.h"

namespace mainstay::cmd {
namespace {

using undelete::Item;
using undelete::Plan;
using undelete::SavedPlan;
using undelete::Selection;
using TextSink = void (*)(std::string_view);

constexpr char kStopControllersNote[] =
    "kube-controller-manager must be stopped on every control plane node while these objects are "
    "restored, because their namespace exists and it would duplicate them. Also stop the operators "
    "that manage them. Start them again afterward.";

int64_t CountRestored(const Plan& plan) {
  return std::ranges::count(plan.items, "", &Item::skip_reason);
}

void PrintSkipped(const Item& item, TextSink print) {
  print(fmt::format("skip     {}: {}\n", EscapedText(item.key), EscapedText(item.skip_reason)));
}

// Prints the keys to restore, and then those to skip. The Events of a namespace usually outnumber
// its other objects, so they get one line for each outcome.
void PrintPlannedKeys(const Plan& plan, const Selection& selection, TextSink print) {
  const std::string event_prefix = selection.layout.PrefixOf("events");
  for (const bool restored : {true, false}) {
    const auto print_line = [&](const std::string& what, const std::string& reason) {
      restored ? print(fmt::format("restore  {}\n", EscapedText(what)))
               : PrintSkipped({.key = what, .skip_reason = reason}, print);
    };
    std::map<std::string, int64_t> events_by_reason;
    for (const Item& item : plan.items) {
      if (item.skip_reason.empty() != restored) {
        continue;
      }
      if (selection.kind == Selection::Kind::kNamespace && item.key.starts_with(event_prefix)) {
        ++events_by_reason[item.skip_reason];
      } else {
        print_line(item.key, item.skip_reason);
      }
    }
    for (const auto& [reason, count] : events_by_reason) {
      print_line(Counted(count, "Event"), reason);
    }
  }
}

void PrintUndeletePlan(const Plan& plan, const Selection& selection, TextSink print) {
  PrintPlannedKeys(plan, selection, print);
  SummaryLines lines;
  if (plan.deleted_ms != 0) {
    lines.emplace_back("Deleted", TimeText(std::chrono::milliseconds(plan.deleted_ms)));
  }
  lines.emplace_back("State", fmt::format("revision {}, from {}", plan.revision, plan.source));
  const int64_t restored = CountRestored(plan);
  lines.emplace_back(
      "Plan",
      fmt::format(
          "restore {} and skip {}{}", Counted(restored, "key"), std::ssize(plan.items) - restored,
          plan.never_deleted == 0 ? "" : fmt::format("; {} more still exist", plan.never_deleted)));
  print((plan.items.empty() ? "" : "\n") + RenderSummary(lines));
  for (const std::string& note : plan.notes) {
    print("\n" + LabeledParagraph("Note:", EscapedText(note)));
  }
  for (const std::string& warning : plan.warnings) {
    print("\n" + LabeledParagraph("WARNING:", EscapedText(warning)));
  }
}

// Prints the plan, or the result if `written` is true, as one JSON object.
void PrintUndeleteJson(const Plan& plan,
                       bool written,
                       const std::vector<std::string>& deleted_again) {
  const auto escaped = [](std::vector<std::string> texts) {
    for (std::string& text : texts) {
      text = EscapedText(text);
    }
    return texts;
  };
  JsonWriter out = JsonObject();
  out.Add("written", written)
      .Add("revision", plan.revision)
      .Add("deleted_time_ms", plan.deleted_ms)
      .Add("source", plan.source)
      .Add("never_deleted", plan.never_deleted)
      .Add("needs_stopped_controllers", plan.needs_stopped_controllers)
      .Add("notes", escaped(plan.notes))
      .Add("warnings", escaped(plan.warnings))
      .Add("deleted_again", escaped(deleted_again));
  out.Key("keys").BeginArray();
  for (const Item& item : plan.items) {
    out.BeginObject()
        .Add("key", EscapedText(item.key))
        .Add("action", item.skip_reason.empty() ? "restore" : "skip")
        .AddIfSet("reason", item.skip_reason)
        .End();
  }
  Out(out.Finish() + "\n");
}

int ReadUndeleteSelection(const Invocation& in, Selection& selection) {
  const bool is_namespace = in.flags.Changed("namespace") && in.args.empty();
  if (in.args.size() != (is_namespace ? 0 : 1) ||
      (in.flags.Changed("namespace") && in.flags.Bool("prefix"))) {
    return Fail(kExitBadArguments, "undelete needs a key, a prefix with --prefix, or --namespace");
  }
  selection.kind = is_namespace              ? Selection::Kind::kNamespace
                   : in.flags.Bool("prefix") ? Selection::Kind::kPrefix
                                             : Selection::Kind::kKey;
  selection.name = is_namespace ? in.flags.String("namespace") : in.args[0];
  if (is_namespace && (selection.name.empty() || selection.name.find('/') != std::string::npos)) {
    return Fail(kExitBadArguments, "--namespace must be the name of a Kubernetes namespace");
  }
  if (selection.name.empty() && selection.kind == Selection::Kind::kKey) {
    return Fail(kExitBadArguments, "the key must not be empty");
  }
  selection.layout = kube::Layout(in.flags.String("etcd-prefix"));
  return kExitOk;
}

int ReadUndeleteOptions(const FlagSet& flags, undelete::SearchOptions& options) {
  options.revision = ParseRevision(flags.String("at"));
  options.time_ms = ParseTimeOrAge(flags.String("at"));
  if (flags.Changed("at") && options.revision == 0 && !options.time_ms) {
    return Fail(kExitBadArguments, NoMomentText("at"));
  }
  for (const char* const name : {"gap", "settle", "wait"}) {
    if (flags.Duration(name).count() < 0) {
      return Fail(kExitBadArguments, fmt::format("--{} must not be negative", name));
    }
  }
  options.gap = std::chrono::ceil<std::chrono::milliseconds>(flags.Duration("gap"));
  options.gap_chosen = flags.Changed("gap");
  options.drop_leases = flags.Bool("drop-leases");
  const StatusOr<std::string> source = FindBackupUrl(flags);
  if (!source.ok() && !absl::IsNotFound(source.status())) {
    return Fail(kExitBadArguments, Message(source.status()));
  }
  options.source = source.value_or("");
  if (source.ok() && !HoldsBackups(*source) && (options.time_ms || flags.Changed("lineage"))) {
    return Fail(kExitBadArguments,
                *source + " holds no backups, so a time and --lineage do not apply");
  }
  return CheckCanAsk(flags);
}

Status ConfirmUndelete(const FlagSet& flags, const Plan& plan) {
  if (flags.Bool("yes")) {
    return plan.warnings.empty() || plan.chosen
               ? absl::OkStatus()
               : FailedPrecondition(fmt::format(
                     "--yes does not accept a plan with a warning, so nothing was restored; answer "
                     "the question instead, or choose the state with --at {}",
                     plan.revision));
  }
  return OperatorAgrees(fmt::format("Restore {}?", Counted(CountRestored(plan), "key")))
             ? absl::OkStatus()
             : absl::CancelledError("canceled; nothing was restored");
}

// Checks that the saved plan is still safe, and writes it. Returns as WritePlan() does.
StatusOr<std::vector<std::string>> WriteSavedPlan(const FlagSet& flags,
                                                  undelete::Cluster& cluster,
                                                  const Selection& selection,
                                                  const undelete::Room& room,
                                                  SavedPlan& saved,
                                                  Plan& plan) {
  if (!room.shortage.empty()) {
    return ResourceExhausted("nothing was restored, because " + room.shortage);
  }
  MS_RETURN_IF_ERROR(undelete::CheckSelection(cluster, selection));
  undelete::WriteOptions options{.settle = flags.Duration("settle"),
                                 .drop_leases = flags.Bool("drop-leases"),
                                 .patience = flags.Duration("wait"),
                                 .emergency_retention = room.emergency_retention};
  if (plan.needs_stopped_controllers && !flags.Bool("controllers-stopped")) {
    Err("Waiting for the leader Lease of kube-controller-manager to expire.\n");
    MS_ASSIGN_OR_RETURN(options.fence, undelete::AwaitStoppedControllers(cluster, selection,
                                                                         flags.Duration("wait")));
  } else if (plan.namespace_last) {
    options.fence = {selection.NamespaceKey(selection.name), 0,
                     "the namespace was created meanwhile"};
  }
  return undelete::WritePlan(cluster, saved, options, plan);
}

// Asks the operator, saves the plan, and writes it. Returns as WritePlan() does.
StatusOr<std::vector<std::string>> ExecuteUndelete(const FlagSet& flags,
                                                   undelete::Cluster& cluster,
                                                   const Selection& selection,
                                                   const undelete::Room& room,
                                                   SavedPlan& saved,
                                                   Plan& plan) {
  MS_RETURN_IF_ERROR(ConfirmUndelete(flags, plan));
  MS_RETURN_IF_ERROR(saved.Save(plan));
  // On a machine without the saved plan, a new search could find a newer deletion.
  const std::string finish = fmt::format("run the command again with --at {}.", plan.revision);
  Err(fmt::format("\nThe values are saved in {}.\nIf this run is interrupted, {}\n", saved.path(),
                  finish));
  auto deleted_again = WriteSavedPlan(flags, cluster, selection, room, saved, plan);
  if (!deleted_again.ok()) {
    return Status(deleted_again.status().code(),
                  fmt::format("{}\nThe undelete is unfinished, and its values stay saved on this "
                              "machine.\nTo finish, {}",
                              Message(deleted_again.status()), finish));
  }
  return deleted_again;
}

// Returns the plan that an earlier run has saved, or else searches for the deletion.
StatusOr<Plan> ResumeOrSearch(const FlagSet& flags,
                              undelete::Cluster& cluster,
                              const Selection& selection,
                              const undelete::SearchOptions& options,
                              SavedPlan& saved) {
  // The same relative --at means a later moment in each run.
  std::string choice = options.time_ms ? fmt::format("--at={} ", *options.time_ms) : "";
  for (const char* const name : {"from", "lineage"}) {
    choice += flags.Changed(name) ? fmt::format("--{}={} ", name, flags.String(name)) : "";
  }
  if (!saved.saved()) {
    MS_ASSIGN_OR_RETURN(Plan found,
                        undelete::FindDeletion(cluster, selection, options, flags, saved.values()));
    found.choice = choice;
    MS_RETURN_IF_ERROR(saved.Draft(found));
    return found;
  }
  StatusOr<Plan> plan = saved.Load();
  if (absl::IsDataLoss(plan.status())) {
    return DataLoss(
        fmt::format("the saved plan cannot be used, because {}; delete {} to search again",
                    Message(plan.status()), saved.path()));
  }
  MS_RETURN_IF_ERROR(plan.status());
  if ((options.revision != 0 && options.revision != plan->revision) ||
      plan->choice.find(choice) == std::string::npos) {
    return FailedPrecondition(fmt::format(
        "an undelete of these keys from another moment or source is unfinished; finish it with "
        "--at {} and without --from and --lineage, or delete {} to give it up",
        plan->revision, saved.path()));
  }
  plan->chosen = options.revision != 0 || (plan->chosen && !choice.empty());
  for (Item& item : plan->items) {
    if (item.displaced && options.revision == 0 && item.skip_reason.empty()) {
      item.skip_reason = fmt::format("its name was reused; to restore the older value, add --at {}",
                                     plan->revision);
    }
  }
  plan->notes.push_back(fmt::format(
      "This continues an unfinished undelete. To search for a newer deletion instead, delete {}.",
      saved.path()));
  return plan;
}

// Discards the saved plan, unless it may have the last copy of a key that can still be restored.
// `compacted_before` is the compact revision from before the search.
Status FinishSavedPlan(const undelete::Cluster& cluster,
                       int64_t compacted_before,
                       const Plan& plan,
                       SavedPlan& saved) {
  const auto is_left = [](const Item& item) {
    return !item.skip_reason.empty() && (!item.exists || item.displaced) &&
           !item.version.terminating && item.skip_reason != undelete::kDeletedAgainReason;
  };
  const StatusOr<KeyHistoryResponse> now = cluster.Describe();
  const bool may_be_last_copy = plan.costs_history || !now.ok() ||
                                now->compact_revision() > std::max(compacted_before, plan.revision);
  if (std::ranges::none_of(plan.items, &Item::blocked) &&
      (!may_be_last_copy || std::ranges::none_of(plan.items, is_left))) {
    return saved.Discard();
  }
  Err(
      fmt::format("\nThe skipped keys stay in {} for another run.\nDelete that directory if you do "
                  "not need them.\n",
                  saved.path()));
  return absl::OkStatus();
}

// Adjusts the layout of `selection` to the Kubernetes that the cluster has there, if it has one.
Status FindLayout(const FlagSet& flags, const undelete::Cluster& cluster, Selection& selection) {
  const bool given = flags.Changed("etcd-prefix") || selection.kind == Selection::Kind::kNamespace;
  const std::string& prefix = flags.String("etcd-prefix");
  const std::string key = given ? prefix + (prefix.ends_with('/') ? "" : "/") : selection.name;
  MS_ASSIGN_OR_RETURN(const std::string_view root, undelete::RootFinder(cluster).RootOf(key));
  if (given ? root == key : !root.empty()) {
    selection.layout = kube::Layout::At(root);
  }
  return absl::OkStatus();
}

void PrintUndeleteResult(const Plan& plan,
                         const std::vector<bool>& planned,
                         const std::vector<std::string>& deleted_again) {
  Out("\n");
  for (size_t i = 0; i < plan.items.size(); ++i) {
    if (planned[i] && !plan.items[i].skip_reason.empty()) {
      PrintSkipped(plan.items[i], Out);
    }
  }
  const int64_t restored = CountRestored(plan);
  Out(fmt::format("Restored {} and skipped {}.\n", Counted(restored, "key"),
                  std::ssize(plan.items) - restored));
  for (const std::string& key : deleted_again) {
    Out(fmt::format("Warning: Kubernetes has deleted {} again.\n", EscapedText(key)));
  }
}

// Returns an error if the operator has not got what they asked for.
Status CheckUndeleteOutcome(const Plan& plan) {
  if (const auto item = std::ranges::find(plan.items, true, &Item::blocked);
      item != plan.items.end()) {
    return FailedPrecondition(
        fmt::format("{} cannot be restored yet, such as {}: {}",
                    Counted(std::ranges::count(plan.items, true, &Item::blocked), "key"),
                    EscapedText(item->key), item->skip_reason));
  }
  if (CountRestored(plan) == 0 &&
      std::ranges::count(plan.items, undelete::kDeletedAgainReason, &Item::skip_reason) > 0) {
    return FailedPrecondition(
        "the saved plan does not cover the newer deletion; run the command again once that plan is "
        "gone");
  }
  if (CountRestored(plan) == 0 && plan.never_deleted == 0 &&
      std::ranges::none_of(plan.items, &Item::exists)) {
    return FailedPrecondition("no key can be restored; the plan gives the reasons");
  }
  return absl::OkStatus();
}

// Plans, shows and writes the keys that the search has put into `plan`. `compacted_before` is as in
// FinishSavedPlan().
Status RestoreKeys(const FlagSet& flags,
                   undelete::Cluster& cluster,
                   const Selection& selection,
                   bool json,
                   int64_t compacted_before,
                   SavedPlan& saved,
                   Plan& plan) {
  MS_RETURN_IF_ERROR(
      undelete::MakePlan(cluster, selection, saved.values(), flags.Bool("drop-leases"), plan));
  MS_ASSIGN_OR_RETURN(const undelete::Room room, undelete::CheckRoom(cluster, plan));
  if (!room.shortage.empty()) {
    plan.notes.emplace_back(
        "The keys do not fit yet. Accepting this plan only saves their values for a later run.");
  }
  if (plan.needs_stopped_controllers) {
    plan.notes.emplace_back(kStopControllersNote);
  }
  const bool writes = !flags.Bool("dry-run") && CountRestored(plan) > 0;
  const bool needs_attention = plan.needs_stopped_controllers || !plan.warnings.empty();
  if (!json || (writes && (!flags.Bool("yes") || needs_attention))) {
    PrintUndeletePlan(plan, selection, json ? Err : Out);
  }
  std::vector<bool> planned;
  for (const Item& item : plan.items) {
    planned.push_back(item.skip_reason.empty());
  }
  std::vector<std::string> deleted_again;
  if (writes) {
    MS_ASSIGN_OR_RETURN(deleted_again,
                        ExecuteUndelete(flags, cluster, selection, room, saved, plan));
  }
  if (json) {
    PrintUndeleteJson(plan, writes, deleted_again);
  } else if (writes) {
    PrintUndeleteResult(plan, planned, deleted_again);
  }
  if (!room.shortage.empty()) {
    return ResourceExhausted(room.shortage + "\nA dry run saves no values.");
  }
  if (flags.Bool("dry-run") && flags.Bool("yes") && CountRestored(plan) > 0) {
    MS_RETURN_IF_ERROR(ConfirmUndelete(flags, plan));
  }
  if (saved.saved() && !flags.Bool("dry-run")) {
    // A run that writes nothing may still have found displaced keys.
    MS_RETURN_IF_ERROR(writes ? absl::OkStatus() : saved.Save(plan));
    MS_RETURN_IF_ERROR(FinishSavedPlan(cluster, compacted_before, plan, saved));
  }
  return CheckUndeleteOutcome(plan);
}

// Returns the cascade of the one deleted object in `plan`, with that object. Returns nullopt if no
// other object is missing. `values` has the value of `plan`, and `into` gets those of the result.
StatusOr<std::optional<Plan>> FindCascade(const ChangeUndo& undo,
                                          Plan plan,
                                          const undelete::ValueFile& values,
                                          undelete::ValueFile& into) {
  Item& owner = plan.items.front();
  mvccpb::KeyValue kv;
  kv.set_key(owner.key);
  kv.set_create_revision(owner.version.create_revision);
  kv.set_mod_revision(owner.version.mod_revision);
  MS_ASSIGN_OR_RETURN(*kv.mutable_value(), values.Read(owner.version));
  const std::string resource = undo.layout.ResourceOf(owner.key);
  const bool is_definition = resource == kube::kDefinitionsResource;
  MS_ASSIGN_OR_RETURN(const auto live, undo.past.cluster().Get(owner.key));
  const bool can_own = is_definition || !kube::ReadObjectMetadata(kv.value()).uid.empty();
  const bool is_deleted =
      owner.skip_reason.empty() && !owner.version.terminating && (!live || plan.chosen);
  // A namespace has a mode of its own.
  if (resource.empty() || resource == "namespaces" || !can_own || !is_deleted) {
    return std::optional<Plan>();
  }
  MS_ASSIGN_OR_RETURN(owner.version, into.Add(kv));
  MS_RETURN_IF_ERROR(undelete::ReachBackToObjects(undo.past, undo.layout, plan));
  MS_RETURN_IF_ERROR(undelete::AddCascade(undo.past, undo.layout, into, plan));
  return plan.items.size() > 1 ? std::optional(std::move(plan)) : std::nullopt;
}

Status Undelete(const FlagSet& flags,
                const ConnectedSession& to,
                Selection selection,
                const undelete::SearchOptions& options,
                const std::string& repeated_flags) {
  const bool json = to.session.printer().format() == Format::kJson;
  undelete::RemoteCluster cluster(to);
  if (selection.kind == Selection::Kind::kKey) {
    MS_ASSIGN_OR_RETURN(selection.name, ResolveKey(cluster, flags, selection.name));
  }
  MS_RETURN_IF_ERROR(FindLayout(flags, cluster, selection));
  MS_RETURN_IF_ERROR(undelete::CheckSelection(cluster, selection));
  undelete::PastReader past(cluster, flags, options.scratch);
  const ChangeUndo undo{flags, past, selection.layout, options.scratch, repeated_flags, json};
  // The plan for an owner with its cascade has other keys than the selected one.
  const Selection all_keys{Selection::Kind::kPrefix, std::string(selection.layout.root()),
                           selection.layout};
  const bool has_snapshot = !options.source.empty() && !HoldsBackups(options.source);
  std::unique_ptr<SavedPlan> cascade;
  if (selection.kind == Selection::Kind::kKey && !has_snapshot) {
    MS_ASSIGN_OR_RETURN(
        cascade,
        SavedPlan::Open(PosixFileSystem(), cluster, all_keys, options.scratch,
                        fmt::format("undelete {} {}", selection.name, flags.String("at"))));
    if (cascade->saved()) {
      return UndoChanges(undo, *cascade, nullptr);
    }
  }
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<SavedPlan> saved,
                      SavedPlan::Open(PosixFileSystem(), cluster, selection, options.scratch));
  MS_ASSIGN_OR_RETURN(const KeyHistoryResponse before, cluster.Describe());
  MS_ASSIGN_OR_RETURN(Plan plan, ResumeOrSearch(flags, cluster, selection, options, *saved));
  if (cascade != nullptr && !plan.resumed) {
    MS_ASSIGN_OR_RETURN(const std::optional<Plan> whole,
                        FindCascade(undo, plan, saved->values(), cascade->values()));
    if (whole) {
      return UndoChanges(undo, *cascade, [&whole] { return *whole; });
    }
  }
  return RestoreKeys(flags, cluster, selection, json, before.compact_revision(), *saved, plan);
}

int RunUndelete(Invocation& in) {
  Selection selection;
  undelete::SearchOptions options;
  MS_RETURN_IF_FAILED(ReadUndeleteSelection(in, selection));
  MS_RETURN_IF_FAILED(ReadUndeleteOptions(in.flags, options));
  const std::string repeated_flags = RepeatedFlagsText(in.flags);
  SetLogLevel(LogLevel::kWarn);  // The replay of a backup would log as a member does.
  // ScratchDir forks, so it must come before the client's threads.
  const StatusOr<std::unique_ptr<ScratchDir>> scratch =
      ScratchDir::Make(in.flags.String("scratch-dir"));
  MS_RETURN_IF_FAILED(ExitWith(scratch.status()));
  options.scratch = (*scratch)->path();
  ConnectedSession to;
  MS_RETURN_IF_FAILED(ConnectForUndo("undelete", in, to));
  const Status status = Undelete(in.flags, to, selection, options, repeated_flags);
  return FinishUndo("undelete", status);
}

}  // namespace

Command UndeleteCommand() {
  using enum FlagType;
  return WithEnvFile(WithChangePlanFlags(
      {.name = "undelete",
       .arguments = "[options] <key> | --prefix <prefix> | --namespace <name>",
       .summary = "Restores a deleted key, prefix or Kubernetes namespace",
       .description =
           "Finds the last deletion in the store's history, or else in the backups, and restores\n"
           "the keys as they were before it began. It shows its plan and asks before it writes.\n"
           "It overwrites no key unless --include names it. It first checks the space and saves\n"
           "the values in --scratch-dir, so that another run can finish the work even after a\n"
           "compaction.\n\n"
           "  undelete /app/config                 one key\n"
           "  undelete /app/ --prefix              the keys of the last deletion under a prefix\n"
           "  undelete /app/ --prefix --at -10m    all keys that existed ten minutes ago\n"
           "  undelete deploy/web -n shop          a Kubernetes object with what it owned\n"
           "  undelete crd/widgets.example.com     a definition with its objects\n"
           "  undelete --namespace shop            a Kubernetes namespace with its objects",
       .group = kEverydayGroup,
       .flags = WithBackupFlags(
           {{"prefix", 0, kBool, "false", "select all keys that start with <key>"},
            {"namespace", 'n', kString, "",
             "the Kubernetes namespace to restore, or that of the object"},
            {"etcd-prefix", 0, kString, kube::kDefaultPrefix, "the API server's --etcd-prefix"},
            {"dry-run", 0, kBool, "false", "show the plan and write nothing"},
            {"yes", 'y', kBool, "false", "write without asking, unless the plan has a warning"},
            {"at", 0, kString, "", "restore the state at this revision or time, such as -10m"},
            {"from", 0, kString, "", "backup URL or snapshot file (default: the members' target)"},
            {"drop-leases", 0, kBool, "false",
             "restore keys whose lease has ended, without a lease"},
            {"gap", 0, kDuration, "1s", "longest pause within one deletion of a prefix"},
            {"settle", 0, kDuration, "2s", "time for Kubernetes to see each stage"},
            {"wait", 0, kDuration, "1m",
             "time for kube-controller-manager to stop, and for a busy cluster to accept a write"},
            {"controllers-stopped", 0, kBool, "false",
             "do not check that kube-controller-manager is stopped"},
            kSourceWalDirFlag}),
       .run = RunUndelete}));
}

}  // namespace mainstay::cmd
