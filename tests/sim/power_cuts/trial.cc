// The cluster of a trial has one voter and one learner. The voter holds the only durable copy of an
// acknowledged write, so no repair from a peer can hide a loss. The learner is usually cut off from
// the voter, so that it has to install snapshots.
#include "tests/sim/power_cuts/trial.h"

#include <algorithm>
#include <map>
#include <optional>
#include <utility>

#include "absl/functional/function_ref.h"
#include "fmt/format.h"

#include "tests/sim/power_cuts/model.h"

namespace mainstay::sim {
namespace {

using std::chrono::milliseconds;

constexpr char kLearnerUrl[] = "http://10.0.0.2:2380";
// The simulated time within which a member must respond, start or catch up.
constexpr Span kPatience = std::chrono::seconds(60);
// If the planned activity does not occur within this many batches, the power is cut anyway.
constexpr int kBatchesPerCutMax = 60;

// An activity to interrupt, and roughly the number of disk operations that it takes.
struct Target {
  Activity activity;
  uint64_t steps;
};
constexpr Target kTargets[] = {
    {Activity::kWal, 60},
    {Activity::kValueLog, 4},
    {Activity::kFlush, 24},
    {Activity::kTableCompaction, 12},
    {Activity::kGarbageCollection, 40},
    {Activity::kGarbageCollection, 14},
    {Activity::kCheckpoint, 10},
    {Activity::kSnapshotInstall, 110},
    {Activity::kShutdown, 20},
};
constexpr Target kRecoveryTarget = {Activity::kRecovery, 50};

constexpr Survival kSurvivals[] = {
    Survival::kNothing,    Survival::kNothing,   Survival::kRandom,    Survival::kRandom,
    Survival::kReordered,  Survival::kReordered, Survival::kReordered, Survival::kReordered,
    Survival::kEverything, Survival::kUnsynced};

class Trial {
 public:
  Trial(uint64_t seed, Journal& journal, TrialCounts& counts)
      : journal_(journal),
        counts_(counts),
        random_(seed),
        world_(random_.Next64()),
        model_(random_.Next64()) {}

  Status Run(uint64_t cuts) {
    cuts_end_ = counts_.cuts + cuts;
    MS_RETURN_IF_ERROR(Start(voter_));
    MS_RETURN_IF_ERROR(AddLearner());
    while (counts_.cuts < cuts_end_) {
      const Target& target = kTargets[random_.Below(std::size(kTargets))];
      const bool on_learner =
          target.activity == Activity::kSnapshotInstall || random_.Below(8) == 0;
      Host& host = on_learner ? learner_ : voter_;
      MS_RETURN_IF_ERROR(WorkUntilCut(host, target));
      PowerCycle(host);
      MS_RETURN_IF_ERROR(Start(host));
    }
    Connect(true);
    MS_RETURN_IF_ERROR(WriteBatch());
    const Index last = Applied(voter_);
    MS_RETURN_IF_ERROR(Await("the learner to catch up", [&] { return Applied(learner_) >= last; }));
    return Check(learner_).status();
  }

 private:
  // Returns settings so small that every kind of background work runs every few writes.
  Host::Params HostParams(int number) {
    member::Options options;
    options.name = number == 0 ? "voter" : "learner";
    options.data_dir = "/" + options.name;
    options.initial_cluster = {{"voter", {"http://10.0.0.1:2380"}}};
    options.advertise_client_urls = {fmt::format("http://10.0.0.{}:2379", number + 1)};
    options.strict_reconfig_check = false;
    options.wal_segment_bytes = uint64_t{16 << 10} << random_.Below(4);
    options.max_wals = 1 + random_.Below(3);
    options.snapshot_count = 5 + random_.Below(20);
    options.snapshot_catchup_entries = random_.Below(5);
    options.compaction_batch_limit = static_cast<int64_t>(1 + random_.Below(20));
    options.index_changes_min = static_cast<int64_t>(10 + random_.Below(100));
    options.budgets.apply_step_bytes = size_t{256} << options.compaction_batch_limit / 2;
    options.garbage_bytes_min = static_cast<int64_t>(random_.Below(64 << 10));
    backend::RocksOptions rocks;
    rocks.memtable_bytes = 64 << 10;
    rocks.segment_bytes_min = uint64_t{2 << 10} << random_.Below(6);
    rocks.tables_per_compaction = static_cast<int>(2 + random_.Below(4));
    return {world_, network_, journal_, number, options, rocks};
  }

  static Index Applied(Host& host) { return Index(host.server().GetStatus().raft_applied_index); }
  bool Powered() { return voter_.powered() && learner_.powered(); }

  void Connect(bool connected) {
    if (connected) {
      network_.HealAll();
    } else {
      network_.Cut(0, 1);
      network_.Cut(1, 0);
    }
  }

  // Runs the members for `span`. Checks the learner if it has installed a snapshot.
  Status RunFor(Span span) {
    world_.RunFor(span);
    if (world_.failed()) {
      return Internal(world_.violations().front());
    }
    if (learner_.running() && learner_.TakeInstall()) {
      ++counts_.installs;
      const Status checked = Check(learner_).status();
      return learner_.powered() ? checked : absl::OkStatus();
    }
    return absl::OkStatus();
  }

  // Runs the members until `done` returns true.
  Status Await(std::string_view what, absl::FunctionRef<bool()> done) {
    const MonoTime begin = world_.now();
    while (!done()) {
      if (world_.now() - begin > kPatience) {
        return Internal(fmt::format("waited in vain for {}", what));
      }
      MS_RETURN_IF_ERROR(RunFor(milliseconds(1) + (world_.now() - begin) / 8));
    }
    return absl::OkStatus();
  }

  Status AddLearner() {
    const auto reply = std::make_shared<std::optional<member::Reply>>();
    voter_.server().ChangeMembers(
        {.peer_urls = {kLearnerUrl}, .is_learner = true},
        member::Responder::Calling([reply](member::Reply&& sent) { *reply = std::move(sent); }));
    MS_RETURN_IF_ERROR(Await("the learner to be added", [&] { return reply->has_value(); }));
    const auto* const added = std::get_if<member::MembersResult>(&(*reply)->body);
    if (added == nullptr) {
      return Internal("the learner was not added");
    }
    member::JoinedCluster cluster{added->members->cluster_id, added->changed, {}};
    for (const auto& [id, member] : added->members->members) {
      cluster.members.push_back({id, member.peer_urls});
    }
    learner_.options().initial_cluster.push_back({"learner", {kLearnerUrl}});
    learner_.options().join = std::move(cluster);
    return Start(learner_);
  }

  // Returns the responder for the write that leads to the model's newest state.
  member::Responder Expect(member::RequestKind kind) {
    ++unanswered_;
    return member::Responder::Calling([this, kind, state = model_.newest()](member::Reply&& reply) {
      --unanswered_;
      if (reply.error != Error::kOk && !voter_.powered()) {
        return;
      }
      // The revision in a compaction's response is not checked, because later writes may be applied
      // before that response is sent.
      if (reply.error != Error::kOk ||
          (kind != member::RequestKind::kCompaction && reply.revision != model_.revision(state))) {
        return world_.Violation(
            fmt::format("write {} returned error {} and revision {} instead of {}", state,
                        static_cast<int>(reply.error), reply.revision, model_.revision(state)));
      }
      ++counts_.acknowledged;
      durable_state_ = std::max(durable_state_, state);
    });
  }

  // Sends a few concurrent writes to the voter, and waits for the responses or a power cut.
  Status WriteBatch() {
    for (uint64_t left = 1 + random_.Below(4); left > 0; --left) {
      const Model::Write write = model_.NextWrite();
      member::Proposal proposal{write.kind, Buffer::Copy(write.request), {}, Expect(write.kind)};
      voter_.server().Propose({&proposal, 1});
      MS_RETURN_IF_ERROR(RunFor(std::chrono::microseconds(random_.Below(1000))));
    }
    if (random_.Below(40) == 0) {
      (random_.Below(4) == 0 && learner_.running() ? learner_ : voter_).server().Defragment({});
    }
    MS_RETURN_IF_ERROR(Await("responses", [&] { return unanswered_ == 0 || !voter_.powered(); }));
    if (unanswered_ == 0 && durable_state_ == model_.newest()) {
      state_at_[Applied(voter_)] = durable_state_;
    }
    return Powered() ? RunFor(milliseconds(random_.Below(60))) : absl::OkStatus();
  }

  void PlanCut(Host& host, const Target& target) {
    // A delay lets the cut fall just after an activity, for example after its last rename.
    const uint64_t delay = random_.Below(4) == 0 ? random_.Below(6) : 0;
    host.PlanCut(target.activity, random_.Below(target.steps), delay);
  }

  // Plans a cut in the target's activity, and sends writes until the power fails or the limit of
  // batches is reached. If the activity is kShutdown, it stops the member instead.
  Status WorkUntilCut(Host& host, const Target& target) {
    const bool installs = target.activity == Activity::kSnapshotInstall;
    const bool stops = target.activity == Activity::kShutdown;
    Connect(!installs && (&host == &learner_ || random_.Below(8) == 0));
    for (uint64_t left = random_.Below(8) + (installs ? 8 : 0); left > 0; --left) {
      MS_RETURN_IF_ERROR(WriteBatch());
    }
    PlanCut(host, target);
    if (installs) {
      Connect(true);
      MS_RETURN_IF_ERROR(RunFor(Network::kNoticeMax));
    }
    const int batches = stops ? 0 : installs ? kBatchesPerCutMax / 4 : kBatchesPerCutMax;
    for (int i = 0; i < batches && host.powered(); ++i) {
      MS_RETURN_IF_ERROR(WriteBatch());
    }
    if (stops) {
      NoteFlushed(host);
      host.Stop();
    }
    return absl::OkStatus();
  }

  void NoteFlushed(Host& host) {
    if (host.running()) {
      flushed_[&host] = host.server().PinState().backend->flushed_applied_index();
    }
  }

  void PowerCycle(Host& host) {
    NoteFlushed(host);
    const Survival survival = kSurvivals[random_.Below(std::size(kSurvivals))];
    const Activity interrupted = host.PowerCycle(survival, world_.random());
    if (survival == Survival::kUnsynced) {
      ++counts_.kills;
    } else {
      ++counts_.cuts;
      ++counts_.cuts_by_activity.at(static_cast<size_t>(interrupted));
    }
  }

  // Starts a member, and cuts the power during some of the attempts.
  Status Start(Host& host) {
    for (;;) {
      host.CancelCut();
      if (counts_.cuts < cuts_end_ && random_.Below(5) == 0) {
        PlanCut(host, kRecoveryTarget);
      }
      const Status recovered = Recover(host);
      host.CancelCut();
      if (host.powered() || world_.failed()) {
        host.EndRecovery();
        return recovered;
      }
      PowerCycle(host);
    }
  }

  // Starts a member and checks it twice: the store as it was found on disk, and the state after the
  // WAL has been replayed. The caller must ignore the result if the power fails meanwhile.
  Status Recover(Host& host) {
    journal_.TakeComplaint();
    MS_RETURN_IF_ERROR(host.Start());
    if (const std::string complaint = journal_.TakeComplaint(); !complaint.empty()) {
      return Internal("startup logged " + complaint);
    }
    if (const Index found = host.server().PinState().applied_index; found < flushed_[&host]) {
      return DataLoss(fmt::format("the store is at index {}, but had reported a flush up to {}",
                                  found.value(), flushed_[&host].value()));
    }
    MS_RETURN_IF_ERROR(Check(host).status());
    if (&host == &learner_) {
      MS_RETURN_IF_ERROR(RunFor(milliseconds(10)));
      return Check(host).status();
    }
    MS_RETURN_IF_ERROR(
        Await("the voter to start", [&] { return host.server().ready() || !host.powered(); }));
    MS_ASSIGN_OR_RETURN(const size_t state, Check(host, durable_state_));
    if (host.powered()) {
      counts_.lost += model_.newest() - state;
      model_.RollBackTo(state);
      state_at_[Applied(host)] = durable_state_ = state;
    }
    return absl::OkStatus();
  }

  // Checks that a member is healthy, and that it holds a state that the model allows at its applied
  // index. States before `oldest` are not allowed. Returns the number of the newest matching state.
  StatusOr<size_t> Check(Host& host, size_t oldest = 0) {
    const member::Server& member = host.server();
    const std::string& name = host.options().name;
    const Index applied = member.PinState().applied_index;
    MS_RETURN_IF_ERROR(member.PinState().backend->failure());
    if (const member::HealthInfo health = member.GetHealth();
        health.store_faulty || health.log_incomplete) {
      return DataLoss(fmt::format("the {} reports a faulty store or an incomplete log", name));
    }
    ++counts_.comparisons;
    const auto after = state_at_.lower_bound(applied);
    const size_t first = std::max(oldest, std::prev(state_at_.upper_bound(applied))->second);
    const size_t last = after != state_at_.end() ? after->second : model_.newest();
    std::string differences;
    for (size_t state = last + 1; state-- > first;) {
      const Status same = model_.Compare(state, member);
      if (same.ok()) {
        member.CheckInvariants();
        return state;
      }
      differences += fmt::format("; after write {}: {}", state, Message(same));
    }
    return DataLoss(fmt::format("the {} at index {} has none of the states {} to {}{}", name,
                                applied.value(), first, last, differences));
  }

  Journal& journal_;
  TrialCounts& counts_;
  uint64_t cuts_end_ = 0;  // The value of `counts_.cuts` at which the trial ends.
  SeededRandom random_;
  World world_;
  Model model_;
  size_t durable_state_ = 0;  // The newest state of the model that must survive.
  int unanswered_ = 0;
  // The number of the model's state at those Raft indexes where it is known. At any other index,
  // the state lies between the states of the two nearest known indexes.
  std::map<Index, size_t> state_at_{{Index(0), 0}};
  // For each member, the applied index that its store had reported as flushed when it last stopped.
  std::map<const Host*, Index> flushed_;
  Network network_{world_, {}, [](int, const raft::Message&) {}};
  Host voter_{HostParams(0)};
  Host learner_{HostParams(1)};
};

}  // namespace

Status RunTrial(uint64_t seed, uint64_t cuts, Journal& journal, TrialCounts& counts) {
  Trial trial(seed, journal, counts);
  const Status status = trial.Run(cuts);
  if (!status.ok()) {
    journal.PrintFailure(Message(status));  // Print before the members stop and log more.
  }
  return status;
}

}  // namespace mainstay::sim
