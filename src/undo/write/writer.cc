#include "undo/write/writer.h"

#include <algorithm>
#include <array>
#include <map>
#include <span>
#include <utility>

#include "base/common/check.h"
#include "kube/collector.h"
#include "kube/content.h"
#include "kube/edits.h"
#include "kube/objects.h"
#include "undo/entries/object_write.h"
#include "undo/plan/values.h"
#include "undo/write/controllers.h"

namespace mainstay::undo {
namespace {

// A controller that is busy with an object can get between a read and the write that follows it.
constexpr int kStepAttemptsMax = 10;
constexpr int kOutlastRoundsMax = 10;
// The controller of a container deletes kind after kind, and looks at the container only before it
// begins. Nothing in the store shows when it is done, so it gets this many times the settling time.
constexpr int kPassSettles = 5;
// A transaction with several objects must find the watchers' buffers empty.
constexpr int kDrainsPerSettle = 20;
constexpr std::chrono::milliseconds kFinalizerPollPeriod{200};
// Without a leader Lease, nothing shows that a controller manager runs at all.
constexpr std::chrono::seconds kCollectorWait{15};

class Writer {
 public:
  Writer(const WriteInput& input, const WriteOptions& options, Journal& journal, Plan& plan)
      : in_(input),
        options_(options),
        committer_(
            input.cluster, input.identity, {options.wait, input.facts.space.emergency_retention}),
        journal_(journal),
        plan_(plan) {}

  Status Run() {
    MS_RETURN_IF_ERROR(CheckIdentity(in_.cluster, in_.identity));
    MS_ASSIGN_OR_RETURN(const KeyHistoryResponse now, committer_.Describe());
    begun_at_ = now.revision();
    seconds_ = now.time_ms() / 1000;
    MS_RETURN_IF_ERROR(WriteStages(0, kRevertedAdmissionStage));
    MS_RETURN_IF_ERROR(AwaitEndOfPass());
    has_looked_again_ = false;
    MS_RETURN_IF_ERROR(WriteStages(kRevertedAdmissionStage, kNamespaceStage));
    // Controllers can delete objects until their container is whole again. Nothing has replaced them.
    MS_RETURN_IF_ERROR(WriteLostObjectsAgain());
    MS_RETURN_IF_ERROR(WriteStages(kNamespaceStage, kForgetStage));
    // While a finalizer holds an adopter, its objects can still be saved without being deleted.
    MS_RETURN_IF_ERROR(ReclaimAdopted());
    MS_RETURN_IF_ERROR(AwaitFinalizers());
    MS_RETURN_IF_ERROR(ReclaimAdopted());
    MS_RETURN_IF_ERROR(Forget());
    MS_RETURN_IF_ERROR(OutlastContainerDeletion());
    return FindDeletedAgain();
  }

 private:
  using Live = std::optional<mvccpb::KeyValue>;
  using Act = Step::Action;
  using Steps = std::span<Step* const>;

  const Item& ItemOf(const Step& step) const { return in_.target.items[step.item]; }

  static Status Skip(Step& step, Reason reason, std::string detail = "") {
    step.state = Step::State::kSkipped;
    step.why = {reason, "", std::move(detail)};
    return absl::OkStatus();
  }

  static bool IsLost(const Live& live) {
    return !live || kube::ReadObjectMetadata(live->value()).terminating;
  }

  std::string Signed(std::string_view value,
                     std::string_view manager = kube::kRevertManager) const {
    return kube::WithSignature(value, manager, seconds_, in_.run);
  }

  // Records a write for the take-back. An entry begins with an action, so the first writes do not
  // count if they look like a controller's, as a default ServiceAccount does.
  Status Record(const std::string& key,
                std::string_view before,
                std::string_view after,
                int64_t revision) {
    has_acted_ = has_acted_ || ClassifySpan(in_.facts.layout, key, before, after).role ==
                                   ObjectWrite::Role::kAction;
    return has_acted_ ? journal_.RecordWritten(revision) : absl::OkStatus();
  }

  // Lets the controllers see the objects of another stage than `next`.
  void Settle(int next = -1) {
    if (unsettled_ && *unsettled_ != next) {
      in_.cluster.Sleep(options_.settle);
      unsettled_.reset();
    }
  }

  // Records that an object of `stage` is about to be written.
  void Enter(int stage) {
    Settle(stage);
    unsettled_ = stage;
  }

  Status WriteStages(int first, int end) {
    std::vector<Step*> batch;
    size_t bytes = 0;
    for (Step& step : plan_.steps) {
      if (step.state != Step::State::kPending || step.stage < first || step.stage >= end) {
        continue;
      }
      const bool is_batched =
          step.action == Act::kRestore && (!step.is_object || step.transaction != 0);
      const size_t size = 2 * ItemOf(step).key.size() + ItemOf(step).before.size;
      if (!is_batched || batch.size() == kTxnKeysMax || bytes + size > kTxnBytesMax ||
          (!batch.empty() && batch[0]->transaction != step.transaction)) {
        MS_RETURN_IF_ERROR(Restore(std::exchange(batch, {})));
        bytes = 0;
      }
      if (step.transaction != 0 && batch.empty()) {
        Enter(step.stage);
        in_.cluster.Sleep(options_.settle / kDrainsPerSettle);
      }
      if (is_batched) {
        batch.push_back(&step);
        bytes += size;
      } else {
        MS_RETURN_IF_ERROR(Execute(step));
      }
    }
    return Restore(batch);
  }

  Status Execute(Step& step) {
    if (step.is_object) {
      Enter(step.stage);
    }
    if (step.action == Act::kRestore) {
      return RestoreObject(step);
    }
    for (int attempt = 0; attempt < kStepAttemptsMax; ++attempt) {
      MS_ASSIGN_OR_RETURN(const Live live, committer_.Get(ItemOf(step).key));
      const Status status = Change(step, live);
      if (!absl::IsAborted(status)) {
        return IsTooLarge(status) ? Skip(step, Reason::kTooLarge) : status;
      }
    }
    return Skip(step, Reason::kWrittenAllTheTime);
  }

  // ---- Keys that are missing

  std::optional<Fence> FenceFor(const Step& step) const {
    if (options_.fence || !step.is_sheltered || plan_.needs_stopped_controllers ||
        step.stage >= kNamespaceStage) {
      return options_.fence;
    }
    const kube::Layout& layout = in_.facts.layout;
    return Fence{layout.KeyOf("namespaces", layout.Parse(ItemOf(step).key).namespace_name), 0,
                 "the namespace was created meanwhile"};
  }

  Status Restore(Steps steps, bool without_lease = false) {
    if (steps.empty()) {
      return absl::OkStatus();
    }
    std::vector<KeyWrite> writes;
    for (const Step* step : steps) {
      const Item& item = ItemOf(*step);
      MS_ASSIGN_OR_RETURN(const std::string value,
                          RestoredValue(*step, item, in_.values, in_.facts));
      const bool has_lease = !without_lease && !in_.facts.ended_leases.contains(item.before.lease);
      writes.push_back({item.key, 0, step->is_object ? Signed(value) : value,
                        has_lease ? item.before.lease : 0});
    }
    const StatusOr<std::vector<int64_t>> revisions = committer_.Commit(writes, FenceFor(*steps[0]));
    if (!revisions.ok()) {
      return Recover(steps, writes[0], revisions.status());
    }
    for (size_t i = 0; i < steps.size(); ++i) {
      Step& step = *steps[i];
      if ((*revisions)[i] != 0) {
        step.state = Step::State::kWritten;
        if (step.is_object) {
          created_at_[step.item] = (*revisions)[i];
        }
        MS_RETURN_IF_ERROR(Record(writes[i].key, "", *writes[i].value, (*revisions)[i]));
        MS_RETURN_IF_ERROR(journal_.Mark(step.item, Progress::kDone));
        continue;
      }
      MS_ASSIGN_OR_RETURN(const Live live, committer_.Get(writes[i].key));
      MS_RETURN_IF_ERROR(journal_.Mark(step.item, live && live->value() == writes[i].value
                                                      ? Progress::kDone
                                                      : Progress::kDisplaced));
      MS_RETURN_IF_ERROR(Skip(
          step, in_.target.scope == Scope::kMissing ? Reason::kExists : Reason::kChangedMeanwhile));
    }
    return absl::OkStatus();
  }

  // Kubernetes gives a rescued namespace a new default account at once, which lacks the earlier one's
  // pull secrets. That stand-in gives way, unless someone has written to it.
  Status RestoreObject(Step& step) {
    const std::string& key = ItemOf(step).key;
    const kube::Layout& layout = in_.facts.layout;
    const bool is_default_account =
        key == layout.KeyOf("serviceaccounts", layout.Parse(key).namespace_name, "default");
    MS_RETURN_IF_ERROR(Restore(std::array{&step}));
    if (step.state == Step::State::kWritten || !is_default_account || !HasRescuedContainer()) {
      return absl::OkStatus();
    }
    MS_ASSIGN_OR_RETURN(const Live live, committer_.Get(key));
    if (!live || live->version() != 1 ||
        ClassifySpan(layout, key, "", live->value()).role != ObjectWrite::Role::kDerived) {
      return absl::OkStatus();
    }
    // After a deletion, the controller would be faster again.
    MS_ASSIGN_OR_RETURN(const std::string value,
                        RestoredValue(step, ItemOf(step), in_.values, in_.facts));
    if (const Status status = Finish(step, *live, Signed(value)); !status.ok()) {
      return absl::IsAborted(status) ? absl::OkStatus() : status;
    }
    step.why = {};
    return journal_.Mark(step.item, Progress::kDone);
  }

  // Handles a transaction that was refused because it is too large, or because a lease has just ended.
  Status Recover(Steps steps, const KeyWrite& first, const Status& refusal) {
    const bool lease_ended = absl::IsNotFound(refusal);
    if (steps.size() > 1 &&
        (lease_ended || absl::IsInvalidArgument(refusal) ||
         (absl::IsResourceExhausted(refusal) && !committer_.IsTemporary(refusal)))) {
      MS_RETURN_IF_ERROR(Restore(steps.first(steps.size() / 2)));
      return Restore(steps.subspan(steps.size() / 2));
    }
    if (IsTooLarge(refusal)) {
      return Skip(*steps[0], Reason::kTooLarge);
    }
    if (!lease_ended || first.lease == 0) {
      return refusal;
    }
    return options_.drops_leases ? Restore(steps, /*without_lease=*/true)
                                 : Skip(*steps[0], Reason::kLeaseEnded);
  }

  // ---- Keys that exist. These functions return Aborted if `live` is no longer current.

  // Returns the revision of the write. An absent `value` deletes the key.
  StatusOr<int64_t> Overwrite(const mvccpb::KeyValue& live,
                              std::optional<std::string> value) const {
    if (value == live.value()) {
      return live.mod_revision();
    }
    const KeyWrite write{live.key(), live.mod_revision(), std::move(value), live.lease()};
    MS_ASSIGN_OR_RETURN(const std::vector<int64_t> revisions, committer_.Commit({&write, 1}));
    return revisions[0] != 0 ? StatusOr<int64_t>(revisions[0]) : absl::AbortedError("");
  }

  Status Finish(Step& step, const mvccpb::KeyValue& live, std::optional<std::string> value) {
    const bool writes = value != live.value();
    MS_ASSIGN_OR_RETURN(const int64_t revision, Overwrite(live, value));
    step.state = Step::State::kWritten;
    return writes && step.action != Act::kRelink
               ? Record(live.key(), live.value(), value.value_or(""), revision)
               : absl::OkStatus();
  }

  Status Change(Step& step, const Live& live) {
    MS_ASSIGN_OR_RETURN(const std::string seen,
                        in_.facts.live_values.Read(in_.facts.live[step.item]));
    if (step.action == Act::kRelink) {
      return Relink(step, live);
    }
    if (step.action == Act::kRevert || step.action == Act::kRescue) {
      const std::optional<std::string> value =
          live ? RebasedValue(step, seen, live->value(), seconds_) : std::nullopt;
      if (!value) {
        return Skip(step, Reason::kChangedMeanwhile);
      }
      const bool keeps_bytes =
          (step.is_verbatim && step.action == Act::kRevert) || *value == live->value();
      return Finish(step, *live, keeps_bytes ? *value : Signed(*value));
    }
    if (IsLost(live) && step.action != Act::kReplace) {
      step.state = Step::State::kWritten;  // It went with its owner or its namespace.
      return absl::OkStatus();
    }
    const kube::Content content = live ? kube::ContentOf(live->value()) : kube::Content();
    if (IsLost(live) || live->create_revision() != in_.facts.live[step.item].create_revision ||
        !(kube::ContentOf(seen).IsKeptIn(content) || IsCompletedByController(seen, *live) ||
          (WasEmptied(step) && kube::ContentOf(kube::WithoutWebhooks(seen)).IsKeptIn(content)))) {
      return Skip(step, Reason::kChangedMeanwhile);
    }
    return step.action == Act::kEmpty
               ? Finish(step, *live, Signed(kube::WithoutWebhooks(live->value())))
               : Delete(step, *live);
  }

  bool IsCompletedByController(const std::string& seen, const mvccpb::KeyValue& live) const {
    return ClassifySpan(in_.facts.layout, live.key(), seen, live.value()).role ==
           ObjectWrite::Role::kDerived;
  }

  bool WasEmptied(const Step& deletion) const {
    return std::ranges::any_of(plan_.steps, [&deletion](const Step& step) {
      return step.item == deletion.item && step.is(Act::kEmpty, Step::State::kWritten);
    });
  }

  // A reference to an owner that has not come back would delete the object.
  Status Relink(Step& step, const Live& live) {
    MS_ASSIGN_OR_RETURN(const std::string before, in_.values.Read(ItemOf(step).before));
    std::vector<std::string> owners = step.owners;
    for (const Step& other : plan_.steps) {
      if (other.why.reason >= Reason::kChangedMeanwhile || other.why.reason == Reason::kTooLarge ||
          (other.why.reason == Reason::kExists && !in_.facts.live[other.item].exists())) {
        MS_ASSIGN_OR_RETURN(const std::string missing, in_.values.Read(ItemOf(other).before));
        std::erase(owners, kube::ReadObjectMetadata(missing).uid);
      }
    }
    if (IsLost(live) ||
        kube::ReadObjectMetadata(live->value()).uid != kube::ReadObjectMetadata(before).uid) {
      step.state = Step::State::kNeedless;
      return absl::OkStatus();
    }
    return Finish(step, *live, kube::WithOwnersOf(live->value(), before, owners));
  }

  // The signature before the deletion lets `history` recognize it as a part of the undo.
  Status Delete(Step& step, const mvccpb::KeyValue& live) {
    MS_RETURN_IF_ERROR(step.action == Act::kReplace ? journal_.Mark(step.item, Progress::kReplacing)
                                                    : absl::OkStatus());
    mvccpb::KeyValue signed_live = live;
    signed_live.set_value(step.is_object ? Signed(live.value(), kube::kDeleteManager)
                                         : live.value());
    MS_ASSIGN_OR_RETURN(const int64_t revision, Overwrite(live, signed_live.value()));
    signed_live.set_mod_revision(revision);
    if (step.action != Act::kDelete) {
      MS_RETURN_IF_ERROR(Finish(step, signed_live, std::nullopt));
      return step.action == Act::kReplace ? Restore(std::array{&step}) : absl::OkStatus();
    }
    MS_CHECK(options_.delete_object != nullptr);
    if (const Status deleted = options_.delete_object(signed_live); !deleted.ok()) {
      MS_ASSIGN_OR_RETURN(const Live remaining, committer_.Get(live.key()));
      if (!remaining) {
        step.state = Step::State::kWritten;  // It has just gone with its owner.
        return absl::OkStatus();
      }
      // The signature would make a later delete look like an undo. Any update also removes it.
      const Status unsigning = Overwrite(signed_live, live.value()).status();
      MS_RETURN_IF_ERROR(absl::IsAborted(unsigning) ? absl::OkStatus() : unsigning);
      return Skip(step, Reason::kDeleteFailed, std::string(Message(deleted)));
    }
    step.state = Step::State::kWritten;
    // The API server's first write begins the deletion, and finalizers can add more.
    MS_ASSIGN_OR_RETURN(const KeyHistoryResponse now, committer_.Describe());
    const auto record = [this](const mvccpb::Event& event) {
      const bool begins = ClassifyWrite(in_.facts.layout, event).role == ObjectWrite::Role::kAction;
      return begins ? journal_.RecordWritten(event.kv().mod_revision()) : absl::OkStatus();
    };
    return in_.cluster.ReadEvents({.name = live.key()}, std::max(revision, begun_at_),
                                  now.revision(), record);
  }

  // ---- What the controllers have done meanwhile

  // Brings back the object of `step` once more, if it is missing or terminating. If it must share a
  // transaction, it is only added to `joint`.
  Status Revive(Step& step, std::vector<Step*>& joint) {
    MS_ASSIGN_OR_RETURN(const Live live, committer_.Get(ItemOf(step).key));
    if (!IsLost(live)) {
      return absl::OkStatus();
    }
    Enter(step.stage);
    if (!live) {
      step.why = {};
      joint.push_back(&step);
      return step.transaction == 0 ? Restore(std::exchange(joint, {})) : absl::OkStatus();
    }
    MS_ASSIGN_OR_RETURN(const std::string before, in_.values.Read(ItemOf(step).before));
    if (in_.facts.layout.ResourceOf(live->key()) == "pods") {
      return absl::OkStatus();  // FindDeletedAgain() reports it.
    }
    step.why = {};
    step.state = Step::State::kWritten;
    const Status status = Finish(step, *live, Signed(kube::WithoutDeletion(live->value(), before)));
    return absl::IsAborted(status) ? absl::OkStatus() : status;
  }

  bool HasRescuedContainer() const {
    return std::ranges::any_of(plan_.steps, [](const Step& step) {
      return step.stage == kRescuedContainerStage && step.state == Step::State::kWritten;
    });
  }

  // The controller of a rescued container finishes the pass that it has begun. If that deleted a
  // restored claim, a restored workload would replace it with an empty one.
  Status AwaitEndOfPass() {
    for (int round = 0, quiet = 0;
         HasRescuedContainer() && quiet < kPassSettles && round < kPassSettles * kOutlastRoundsMax;
         ++round) {
      in_.cluster.Sleep(options_.settle);
      unsettled_.reset();
      MS_RETURN_IF_ERROR(WriteLostObjectsAgain(kRevertedAdmissionStage));
      quiet = unsettled_ ? 0 : quiet + 1;
    }
    return absl::OkStatus();
  }

  // Repairs what a pass has deleted although it was awaited.
  Status OutlastContainerDeletion() {
    const bool has_sheltered = std::ranges::any_of(plan_.steps, &Step::is_sheltered);
    for (int round = 0; HasRescuedContainer() && !has_sheltered && round < kOutlastRoundsMax;
         ++round) {
      in_.cluster.Sleep(options_.settle);
      unsettled_.reset();
      MS_RETURN_IF_ERROR(WriteLostObjectsAgain());
      if (!unsettled_) {
        break;
      }
      for (Step& step : plan_.steps) {
        if (step.action == Act::kRelink && step.state != Step::State::kSkipped) {
          MS_RETURN_IF_ERROR(Execute(step));
        }
      }
    }
    return absl::OkStatus();
  }

  // Looks at the steps before the stage `end`.
  Status WriteLostObjectsAgain(int end = kForgetStage) {
    const bool has_rescued_container = HasRescuedContainer();
    std::vector<Step*> joint;
    for (Step& step : plan_.steps) {
      if (!joint.empty() && joint[0]->transaction != step.transaction) {
        MS_RETURN_IF_ERROR(Restore(std::exchange(joint, {})));
      }
      const bool is_back = step.state == Step::State::kWritten &&
                           (step.action == Act::kRestore || step.action == Act::kRescue);
      const bool was_overtaken =
          step.action == Act::kRescue && step.why.reason == Reason::kChangedMeanwhile;
      // The owner of an encrypted object may have been written after it.
      const bool is_exposed =
          has_rescued_container ||
          (!plan_.needs_stopped_controllers && (step.is_sheltered || ItemOf(step).before.opaque));
      if (is_exposed && step.stage < end && step.is_object && ItemOf(step).before.lease == 0 &&
          (is_back || was_overtaken || step.state == Step::State::kStandby)) {
        if (!std::exchange(has_looked_again_, true)) {
          Settle();
        }
        MS_RETURN_IF_ERROR(Revive(step, joint));
      }
    }
    return Restore(joint);
  }

  // Waits until the deleted objects are gone. One that stays is still in effect.
  Status AwaitFinalizers() {
    const MonoTime deadline = in_.cluster.Now() + options_.wait;
    for (Step& step : plan_.steps) {
      while (step.is(Act::kDelete, Step::State::kWritten)) {
        MS_ASSIGN_OR_RETURN(const Live live, committer_.Get(ItemOf(step).key));
        if (!live || !IsLost(live)) {
          break;
        }
        if (in_.cluster.Now() >= deadline) {
          MS_RETURN_IF_ERROR(Skip(step, Reason::kFinalizersPending));
        } else {
          in_.cluster.Sleep(kFinalizerPollPeriod);
        }
      }
    }
    return absl::OkStatus();
  }

  // Returns true if it has written the reverted object of `step` once more.
  StatusOr<bool> Reclaim(Step& step) {
    MS_ASSIGN_OR_RETURN(const Live live, committer_.Get(ItemOf(step).key));
    if (!live) {
      MS_RETURN_IF_ERROR(Restore(std::array{&step}));
      return true;
    }
    // An encrypted object does not show its adoption, so any write since the revert counts as one.
    const bool is_adopted = step.may_be_adopted
                                ? live->value() != step.value
                                : kube::WithoutOwners(live->value(), step.owners) != live->value();
    const Status status = is_adopted ? Finish(step, *live, Signed(step.value)) : absl::OkStatus();
    MS_RETURN_IF_ERROR(absl::IsAborted(status) ? absl::OkStatus() : status);
    return is_adopted;
  }

  // Until its custom resource is deleted, an operator adopts a released object again, and Kubernetes
  // then deletes both. A deletion that is under way can also hit the reclaimed object.
  Status ReclaimAdopted() {
    std::vector<Step*> exposed;
    for (Step& step : plan_.steps) {
      if (step.is(Act::kRevert, Step::State::kWritten) &&
          (!step.owners.empty() || step.may_be_adopted)) {
        exposed.push_back(&step);
      }
    }
    const bool has_deleted = std::ranges::any_of(plan_.steps, [](const Step& step) {
      return step.is(Act::kDelete, Step::State::kWritten) ||
             step.why.reason == Reason::kFinalizersPending;
    });
    for (int round = 0; has_deleted && !exposed.empty(); ++round) {
      Enter(kDeleteStage);
      Settle();
      for (Step* step : std::exchange(exposed, {})) {
        MS_ASSIGN_OR_RETURN(const bool is_written, Reclaim(*step));
        if (is_written && round == kOutlastRoundsMax) {
          MS_RETURN_IF_ERROR(Skip(*step, Reason::kWrittenAllTheTime));
        } else if (is_written && step->state == Step::State::kWritten) {
          exposed.push_back(step);
        }
      }
    }
    return absl::OkStatus();
  }

  // A decoy that has gone to another cluster would seem to have been collected at once.
  Status CreateDecoy(const kube::Decoy& decoy) const {
    if (!options_.create_decoy) {
      return FailedPrecondition("there is no API server");
    }
    MS_RETURN_IF_ERROR(options_.create_decoy(decoy));
    MS_ASSIGN_OR_RETURN(const KeyHistoryResponse last, in_.cluster.LastWrite(decoy.key));
    return last.revisions().empty() ? FailedPrecondition("it leads to another cluster")
                                    : absl::OkStatus();
  }

  Status Forget() {
    const auto step = std::ranges::find(plan_.steps, Act::kForget, &Step::action);
    if (step == plan_.steps.end()) {
      return absl::OkStatus();
    }
    const bool runs = in_.facts.has_controller_lease;
    const std::chrono::nanoseconds first_wait =
        runs ? options_.wait : std::min<std::chrono::nanoseconds>(options_.wait, kCollectorWait);
    // An API server that encrypts everything may accept no plaintext, so it must store the decoys.
    const auto system =
        in_.facts.related.find(in_.facts.layout.KeyOf("namespaces", kube::kSystemNamespace));
    const bool is_encrypted =
        system != in_.facts.related.end() && kube::ReadObjectMetadata(system->second).opaque;
    Status refusal;
    const DecoyCreator create = [&](const kube::Decoy& decoy) {
      return refusal = CreateDecoy(decoy);
    };
    const StatusOr<bool> outcome =
        MakeCollectorForget(in_.cluster, committer_, in_.facts.layout,
                            is_encrypted ? create : nullptr, first_wait, options_.wait);
    if (!refusal.ok()) {
      return Skip(*step, Reason::kDecoyRefused, std::string(Message(refusal)));
    }
    MS_RETURN_IF_ERROR(outcome.status());
    const bool has_forgotten = *outcome;
    step->state = has_forgotten ? Step::State::kWritten : Step::State::kNeedless;
    if (!has_forgotten && !runs) {
      plan_.notices.push_back({Topic::kNoCollector});
    }
    return has_forgotten || !runs ? absl::OkStatus() : Skip(*step, Reason::kCollectorSilent);
  }

  // Keys with a lease are left out, because they may simply have expired.
  Status FindDeletedAgain() {
    for (Step& step : plan_.steps) {
      const bool is_back = step.action == Act::kRestore || step.action == Act::kRescue ||
                           step.action == Act::kReplace;
      const bool should_exist =
          step.state == Step::State::kWritten || step.state == Step::State::kStandby;
      if (is_back && should_exist && step.is_object && ItemOf(step).before.lease == 0) {
        Settle();
        MS_ASSIGN_OR_RETURN(const Live live, committer_.Get(ItemOf(step).key));
        // Its controller may already have replaced it.
        const auto created = created_at_.find(step.item);
        const bool is_lost = IsLost(live) || (created != created_at_.end() &&
                                              created->second != live->create_revision());
        MS_RETURN_IF_ERROR(is_lost ? Skip(step, Reason::kDeletedAtOnce) : absl::OkStatus());
      }
    }
    return absl::OkStatus();
  }

  const WriteInput& in_;
  const WriteOptions& options_;
  const Committer committer_;
  Journal& journal_;
  Plan& plan_;
  int64_t begun_at_ = 0, seconds_ = 0;  // The cluster's revision and time when Run() began.
  std::optional<int>
      unsettled_;  // The stage of the last write, until the controllers have seen it.
  bool has_looked_again_ = false;
  bool has_acted_ = false;
  std::map<size_t, int64_t> created_at_;  // The revisions of the restored objects, by item.
};

}  // namespace

Status WritePlan(const WriteInput& input,
                 const WriteOptions& options,
                 Journal& journal,
                 Plan& plan) {
  return Writer(input, options, journal, plan).Run();
}

}  // namespace mainstay::undo
