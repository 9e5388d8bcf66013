#include "cmd/ctl/undo/report.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <map>
#include <set>

#include "base/common/go_text.h"
#include "base/common/text.h"
#include "cmd/ctl/admin_output.h"
#include "cmd/ctl/inspect/entry_list.h"
#include "cmd/ctl/inspect/object_key.h"
#include "cmd/ctl/undo/kubectl.h"
#include "cmd/diff/value_diff.h"
#include "cmd/utl/snapshot_source.h"

namespace mainstay::cmd {
namespace {

using undo::Step;
using StepAction = Step::Action;
using StepState = Step::State;

constexpr size_t kStepDiffLinesMax = 40;
constexpr size_t kNearbyLinesMax = 10;
constexpr std::string_view kStepIndent = "         ";

// The words for an action before and after it is executed.
struct ActionWords {
  StepAction action;
  std::string_view planned, done, remark;
};
constexpr ActionWords kActionWords[] = {
    {StepAction::kRevert, "revert", "reverted", ""},
    {StepAction::kRestore, "restore", "restored", ""},
    {StepAction::kRescue, "rescue", "rescued", ": its deletion is called off"},
    {StepAction::kReplace, "replace", "replaced",
     ": it is deleted, and the earlier object comes back"},
    {StepAction::kEmpty, "empty", "emptied", ": its webhooks are removed at once"},
    {StepAction::kRelink, "relink", "relinked", ": it gets its owner back"},
    {StepAction::kDelete, "delete", "deleted", ""},
    {StepAction::kRemove, "delete", "deleted", ""},
    {StepAction::kForget, "forget", "", ""}};

const ActionWords& WordsOf(const Step& step) {
  return *std::ranges::find(kActionWords, step.action, &ActionWords::action);
}

// Returns the word for `step` in the plan, or an empty string if it has no line.
std::string_view WordOf(const Step& step) {
  return step.state == StepState::kNeedless || step.state == StepState::kStandby ? ""
         : step.state == StepState::kSkipped                                     ? "skip"
         : step.state == StepState::kShown ? "created"
                                           : WordsOf(step).planned;
}

// Returns true for a step that only completes others.
bool IsFollowUp(const Step& step) {
  return step.action == StepAction::kRelink || step.action == StepAction::kForget;
}

std::string Wrapped(std::string_view label, const std::string& text) {
  std::string out(kStepIndent);
  AppendWrapped(fmt::format("{}: {}.", label, EscapedText(text)), kStepIndent.size(), out);
  return out;
}

void AddTexts(JsonWriter& out, std::string_view name, const std::vector<std::string>& texts) {
  out.Key(name).BeginArray();
  for (const std::string& text : texts) {
    out.Value(EscapedText(text));
  }
  out.End();
}

}  // namespace

UndoReport::UndoReport(const undo::Undo& undo, const FlagSet& flags, const UndoCommand& command)
    : undo_(undo),
      flags_(flags),
      command_(command),
      wording_{undo.layout(), undo.target().scope, undo.target().revision},
      planned_notices_(undo.plan().notices.size()) {
  lists_deleted_keys_ = undo.target().scope == undo::Scope::kMissing &&
                        std::ranges::all_of(undo.target().items, [](const undo::Item& item) {
                          return item.cause.empty();
                        });
  for (const Step& step : plan().steps) {
    was_skipped_.push_back(step.state == StepState::kSkipped);
  }
}

int64_t UndoReport::Count(StepState state) const {
  return std::ranges::count_if(plan().steps, [state](const Step& step) {
    return step.state == state && (!IsFollowUp(step) || undo::IsFailure(step.why.reason));
  });
}

std::string UndoReport::NameOf(const std::string& key) const {
  return EscapedText(lists_deleted_keys_ ? key : ArgumentsFor(undo_.layout(), key));
}

std::string UndoReport::ReasonOf(const Step& step) const {
  const bool has_advice =
      step.why.reason != undo::Reason::kRefused && step.why.reason != undo::Reason::kContradiction;
  const bool needs_edit =
      step.remedy == Step::Remedy::kEdit || (!has_advice && step.remedy == Step::Remedy::kNone);
  return ReasonText(wording_, step.why) +
         (needs_edit
              ? "; see the change with `mainstayctl history --diff`, and undo it with kubectl"
              : "");
}

std::string UndoReport::RemedyOf(const Step& step) const {
  const std::string_view verb = step.remedy == Step::Remedy::kCreate     ? "create"
                                : step.remedy == Step::Remedy::kUpdate   ? "replace"
                                : step.remedy == Step::Remedy::kRecreate ? "replace --force"
                                                                         : "";
  if (step.state != StepState::kSkipped || verb.empty()) {
    return "";
  }
  const bool is_secret = undo_.layout().ResourceOf(KeyOf(step)) == "secrets";
  return fmt::format("{} --manifest {}{}{} | kubectl {} -f -", command_.words,
                     ShellWord(KeyOf(step)), is_secret ? " --show-secrets" : "",
                     command_.repeated_flags, verb);
}

// Returns the `past` command for an object that the undo has to leave to the operator, or "".
std::string UndoReport::ManifestCommandOf(const Step& step) const {
  const undo::Reason reason = step.why.reason;
  if (step.state != StepState::kSkipped || IsFollowUp(step) || !undo::IsFailure(reason) ||
      reason == undo::Reason::kDamaged || reason == undo::Reason::kEarlierDamaged ||
      !command_.past_flags || !RemedyOf(step).empty()) {
    return "";
  }
  const undo::Item& item = undo_.target().items[step.item];
  if (!item.before.exists() || undo_.layout().ResourceOf(item.key).empty()) {
    return "";
  }
  // In a plan of several entries, the earlier value can be newer than the plan's revision.
  return fmt::format("mainstayctl past --at {}{} -- {}",
                     std::max(undo_.target().revision, item.before.mod_revision),
                     *command_.past_flags, KubectlGetLine(undo_.layout(), item.key));
}

std::string UndoReport::SkipText(const Step& step) const {
  const std::string remedy = RemedyOf(step), manifest = ManifestCommandOf(step);
  return EscapedText(ReasonOf(step)) +
         (remedy.empty() ? "" : "\nTo do it through the API server, run:\n" + EscapedText(remedy)) +
         (manifest.empty() ? ""
                           : "\nTo print the earlier manifest, run:\n" + EscapedText(manifest));
}

std::string UndoReport::DiffOf(const Step& step) const {
  if (step.action != StepAction::kRevert ||
      (step.state != StepState::kPending && step.state != StepState::kWritten)) {
    return "";
  }
  if (step.repair != Step::Repair::kNone) {
    return LabeledParagraph("Repair:", RepairText(step.repair));
  }
  const bool is_alone = wording_.scope == undo::Scope::kKeyAt;
  ValueView view = ValueViewOf(flags_, KeyOf(step));
  view.all_fields = view.all_fields || (is_alone && step.is_verbatim);
  const StatusOr<std::string> live = undo_.LiveValue(step.item);
  const std::string diff = live.ok() ? DiffValues(*live, step.value, view)
                                     : fmt::format("({})\n", Message(live.status()));
  if (is_alone) {
    return diff;
  }
  std::vector<std::string> lines = Split(Trim(diff), '\n');
  if (lines.size() > kStepDiffLinesMax) {
    const size_t omitted = lines.size() - kStepDiffLinesMax;
    lines.resize(kStepDiffLinesMax);
    lines.push_back(fmt::format("({} more lines; see `mainstayctl history --diff`)", omitted));
  }
  return Join(lines, "\n");
}

std::string UndoReport::StepText(const Step& step) const {
  if (step.action == StepAction::kForget) {
    return step.state == StepState::kSkipped
               ? LabeledParagraph("WARNING:", "An undo step has failed: " + ReasonOf(step) + ".")
               : "forget   the garbage collector's record of the deleted owners\n";
  }
  std::string text = fmt::format("{:{}}{}", WordOf(step), kStepIndent.size(), NameOf(KeyOf(step)));
  if (step.state == StepState::kSkipped) {
    const auto line = [](std::string_view label, const std::string& command) {
      return command.empty() ? ""
                             : fmt::format("{}{}: {}\n", kStepIndent, label, EscapedText(command));
    };
    text += lists_deleted_keys_ ? ": " + EscapedText(ReasonOf(step)) + "\n"
                                : "\n" + Wrapped("Reason", ReasonOf(step));
    return text + line("Instead", RemedyOf(step)) + line("Manifest", ManifestCommandOf(step));
  }
  text += fmt::format("{}\n", WordsOf(step).remark);
  text += step.kept_fields.empty()
              ? ""
              : Wrapped("Changed again later, and kept", Join(step.kept_fields, ", "));
  text += step.keeps_replicas ? Wrapped("Kept", "the replicas, which an autoscaler controls") : "";
  const std::string diff = DiffOf(step);
  return text + (diff.empty() ? "" : diff + "\n\n");
}

// Returns a text such as "revert 2, restore 1", or the same in the past tense.
std::string UndoReport::CountsText(StepState state) const {
  const bool is_past = state == StepState::kWritten;
  const bool has_others = Count(state) > 0;
  std::vector<std::string> parts;
  for (const ActionWords& words : kActionWords) {
    const int64_t count = std::ranges::count_if(plan().steps, [&](const Step& step) {
      return step.state == state && WordsOf(step).planned == words.planned &&
             !(IsFollowUp(step) && has_others);
    });
    if (count > 0 && words.action != StepAction::kRemove && !words.done.empty()) {
      parts.push_back(fmt::format("{} {}", is_past ? words.done : words.planned, count));
    }
  }
  if (const int64_t count = Count(StepState::kSkipped); count > 0) {
    parts.push_back(fmt::format("{} {}", is_past ? "skipped" : "skip", count));
  }
  return parts.empty() ? (is_past ? "wrote nothing" : "write nothing") : Join(parts, ", ");
}

std::vector<std::string> UndoReport::Notices(bool warnings, size_t first) const {
  std::vector<std::string> texts;
  for (size_t i = first; i < plan().notices.size(); ++i) {
    if (plan().notices[i].is_warning() == warnings) {
      texts.push_back(NoticeText(wording_, plan().notices[i]));
    }
  }
  if (!warnings && first == 0 && plan().shortage && wording_.scope != undo::Scope::kKeyAt) {
    texts.emplace_back(
        "The keys do not fit yet. Accepting this plan only saves their values for a later run.");
  }
  return texts;
}

std::string UndoReport::NoticesText(size_t first) const {
  std::string text;
  for (const bool warnings : {false, true}) {
    for (const std::string& notice : Notices(warnings, first)) {
      text += "\n" + LabeledParagraph(warnings ? "WARNING:" : "Note:", EscapedText(notice));
    }
  }
  return text;
}

std::string UndoReport::KeyPlanText() const {
  const undo::Target& target = undo_.target();
  return RenderSummary(
             {{"Key", EscapedText(target.items[0].key)},
              {"Current", fmt::format("revision {}", undo_.live_revision(0))},
              {"Revert to", fmt::format("revision {}, from {}", target.revision, target.source)}}) +
         "\n" + (plan().steps.empty() ? "" : DiffOf(plan().steps[0]));
}

// The Events of a namespace usually outnumber its other objects, so they get one line for each outcome.
std::string UndoReport::DeletedKeysText() const {
  const std::string event_prefix = undo_.layout().PrefixOf("events");
  std::string text;
  for (const bool skipped : {false, true}) {
    std::map<std::string, int64_t> events_by_reason;
    for (const Step& step : plan().steps) {
      if ((step.state == StepState::kSkipped) != skipped || WordOf(step).empty() ||
          step.action == StepAction::kRelink) {
        continue;
      }
      if (!undo_.target().whole_namespace.empty() && KeyOf(step).starts_with(event_prefix)) {
        ++events_by_reason[ReasonOf(step)];
      } else {
        text += StepText(step);
      }
    }
    for (const auto& [reason, count] : events_by_reason) {
      text += skipped ? fmt::format("skip     {}: {}\n", Counted(count, "Event"), reason)
                      : fmt::format("restore  {}\n", Counted(count, "Event"));
    }
  }
  return text;
}

std::string UndoReport::ObjectsText() const {
  std::string text;
  std::set<size_t> listed;
  for (const bool skipped : {false, true}) {
    for (const Step& step : plan().steps) {
      if ((step.state == StepState::kSkipped) == skipped && !WordOf(step).empty() &&
          (listed.insert(step.item).second || step.action != StepAction::kRelink)) {
        text += StepText(step);
      }
    }
  }
  return text;
}

std::string UndoReport::NearbyText() const {
  const std::vector<undo::Nearby>& nearby = undo_.target().nearby;
  std::string text =
      nearby.empty()
          ? ""
          : "\nThese writes of other entries stay. To undo one too, add its revision to --entry.\n";
  for (size_t i = 0; i < std::min(nearby.size(), kNearbyLinesMax); ++i) {
    text += fmt::format("nearby   {}, {} at revision {}\n", NameOf(nearby[i].key),
                        nearby[i].is_delete ? "deleted" : "written", nearby[i].revision);
  }
  return text + (nearby.size() > kNearbyLinesMax ? fmt::format("and {} more, which -w json lists\n",
                                                               nearby.size() - kNearbyLinesMax)
                                                 : "");
}

std::string UndoReport::PlanText() const {
  const undo::Target& target = undo_.target();
  if (target.scope == undo::Scope::kKeyAt) {
    return KeyPlanText() + NoticesText();
  }
  std::string text = lists_deleted_keys_ ? DeletedKeysText() : ObjectsText();
  text += text.empty() || text.ends_with("\n\n") ? "" : "\n";
  SummaryLines lines;
  if (target.deleted_ms != 0) {
    lines.emplace_back("Deleted", TimeText(std::chrono::milliseconds(target.deleted_ms)));
  }
  lines.emplace_back("State", fmt::format("revision {}, from {}", target.revision, target.source));
  const int64_t unharmed =
      Count(StepState::kNeedless) + Count(StepState::kStandby) + plan().never_deleted;
  lines.emplace_back("Plan", lists_deleted_keys_
                                 ? fmt::format("restore {} and skip {}",
                                               Counted(Count(StepState::kPending), "key"),
                                               Count(StepState::kSkipped))
                                 : CountsText(StepState::kPending));
  lines.back().second +=
      unharmed == 0 ? ""
                    : fmt::format("; {} {}", unharmed,
                                  lists_deleted_keys_ ? "more still exist" : "already as before");
  return text + RenderSummary(lines) + NearbyText() + NoticesText();
}

std::string UndoReport::Question() const {
  return wording_.scope == undo::Scope::kKeyAt ? "Revert this key?"
         : lists_deleted_keys_
             ? fmt::format("Restore {}?", Counted(Count(StepState::kPending), "key"))
             : "Carry out this plan?";
}

std::string UndoReport::TakeBackCommand() const {
  std::vector<std::string> entries;
  for (const undo::Revisions& entry : undo_.TakeBack()) {
    entries.push_back(RevisionsText(entry));
  }
  const bool has_restored = std::ranges::any_of(undo_.target().items, &undo::Item::is_deleted);
  // The undo has written to the cluster's own lineage, whichever one it has read.
  std::vector<std::string> flags = Split(command_.repeated_flags, ' ');
  std::erase_if(flags, [](const std::string& flag) { return flag.starts_with("--lineage="); });
  return entries.empty() ? ""
                         : fmt::format("mainstayctl revert --entry {}{}{}", Join(entries, ","),
                                       has_restored ? " --delete-created" : "", Join(flags, " "));
}

std::string UndoReport::ResultText() const {
  if (wording_.scope == undo::Scope::kKeyAt) {
    // The revision of the replaced version itself may have been compacted long ago.
    const std::vector<undo::Revisions> written = undo_.TakeBack();
    return written.empty()
               ? ""
               : fmt::format("\nReverted at revision {}. To take this back, revert with --at {}.\n",
                             written[0].last, written[0].first - 1);
  }
  std::string text = NoticesText(planned_notices_) + "\n";
  for (size_t i = 0; i < plan().steps.size(); ++i) {
    text += plan().steps[i].state == StepState::kSkipped && !was_skipped_[i]
                ? StepText(plan().steps[i])
                : "";
  }
  if (lists_deleted_keys_) {
    return text + fmt::format("Restored {} and skipped {}.\n",
                              Counted(Count(StepState::kWritten), "key"),
                              Count(StepState::kSkipped));
  }
  const std::string take_back = TakeBackCommand();
  return text + fmt::format("Result: {}.\n", CountsText(StepState::kWritten)) +
         (take_back.empty() ? "" : "To take this back: " + take_back + "\n");
}

std::string UndoReport::NextStepsText(bool has_kubectl) const {
  std::vector<std::string> created;
  bool has_plain_keys = false;
  for (const Step& step : plan().steps) {
    if (step.state == StepState::kShown && step.action == StepAction::kDelete) {
      created.push_back(KeyOf(step));
    }
    has_plain_keys = has_plain_keys || step.is(StepAction::kRemove, StepState::kShown);
  }
  std::string text;
  if (!created.empty()) {
    text += fmt::format("\nThe created objects stay. To delete them, {}run:\n{}",
                        has_kubectl ? "add --delete-created, or " : "",
                        KubectlDeleteLines(undo_.layout(), created));
  } else if (has_plain_keys) {
    text += "\nThe created keys stay. To delete them, add --delete-created.\n";
  }
  if (!plan().stale_pods.empty()) {
    text +=
        "\nSome pods have started with the bad configuration. To restart them after the undo, "
        "run:\n" +
        KubectlDeleteLines(undo_.layout(), plan().stale_pods);
  }
  return text;
}

void UndoReport::AddSteps(JsonWriter& out) const {
  out.Key("keys").BeginArray();
  for (const Step& step : plan().steps) {
    if (!WordOf(step).empty()) {
      out.BeginObject()
          .Add("key", EscapedText(KeyOf(step)))
          .Add("action", WordOf(step))
          .AddIfSet("reason", EscapedText(ReasonOf(step)))
          .AddIfSet("code", std::string(CodeOf(step.why.reason)))
          .AddIfSet("diff", DiffOf(step))
          .AddIfSet("command", EscapedText(RemedyOf(step)))
          .AddIfSet("manifest_command", EscapedText(ManifestCommandOf(step)))
          .End();
    }
  }
  out.End();
}

void UndoReport::AddDifferences(JsonWriter& out) const {
  out.Key("differences").BeginArray();
  for (const Step& step : plan().steps) {
    const auto add = [&](bool applies, std::string_view code,
                         const std::vector<std::string>& fields) {
      if (applies) {
        out.BeginObject().Add("key", EscapedText(KeyOf(step))).Add("code", code);
        AddTexts(out, "fields", fields);
        out.End();
      }
    };
    const bool is_skipped = step.state == StepState::kSkipped;
    add(is_skipped, CodeOf(step.why.reason), step.kept_fields);
    add(step.state == StepState::kShown, "created", {});
    add(!is_skipped && !step.kept_fields.empty(), CodeOf(undo::Reason::kChangedLater),
        step.kept_fields);
    add(!is_skipped && step.keeps_replicas, "autoscaled", {"spec.replicas"});
    add(!is_skipped && step.is_rescheduled, "rescheduled", {});
  }
  out.End();
}

std::string UndoReport::Json() const {
  const undo::Target& target = undo_.target();
  const std::vector<undo::Revisions> written = undo_.TakeBack();
  JsonWriter out = JsonObject();
  out.Add("written", std::ranges::count(plan().steps, StepState::kWritten, &Step::state) > 0)
      .Add("revision", target.revision)
      .Add("source", target.source)
      .AddIfSet("take_back", TakeBackCommand());
  if (target.scope == undo::Scope::kKeyAt) {
    out.Add("key", EscapedText(target.items[0].key))
        .Add("replaced_revision", undo_.live_revision(0))
        .AddIfSet("written_revision", written.empty() ? 0 : written[0].last)
        .Add("diff", plan().steps.empty() ? "" : DiffOf(plan().steps[0]));
  } else if (target.scope == undo::Scope::kMissing) {
    out.Add("deleted_time_ms", target.deleted_ms)
        .Add("never_deleted", plan().never_deleted)
        .Add("needs_stopped_controllers", plan().needs_stopped_controllers);
  }
  std::vector<std::string> deleted_again;
  for (const Step& step : plan().steps) {
    if (step.why.reason == undo::Reason::kDeletedAtOnce) {
      deleted_again.push_back(KeyOf(step));
    }
  }
  AddTexts(out, "notes", Notices(false));
  AddTexts(out, "warnings", Notices(true));
  AddTexts(out, "stale_pods", plan().stale_pods);
  AddTexts(out, "deleted_again", deleted_again);
  AddSteps(out);
  AddDifferences(out);
  out.Key("nearby").BeginArray();
  for (const undo::Nearby& write : target.nearby) {
    out.BeginObject().Add("key", EscapedText(write.key)).Add("revision", write.revision).End();
  }
  return out.Finish() + "\n";
}

}  // namespace mainstay::cmd
