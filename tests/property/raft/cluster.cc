#include "tests/property/raft/cluster.h"

#include <algorithm>

#include "base/common/check.h"
#include "base/common/coding.h"
#include "raft/codec.h"

namespace mainstay::raft {

RandomCluster::RandomCluster(uint64_t seed, const ClusterPlan& plan)
    : seed_(seed), plan_(plan), random_(seed), cut_(plan.member_count, false) {
  for (size_t i = 1; i <= plan.voter_count; ++i) {
    first_.voters.emplace_back(i);
  }
  for (size_t i = 1; i <= plan.member_count; ++i) {
    CoreOptions options = plan.options;
    options.id = MemberId(i);
    options.directory = random_.Next64();
    // Give every member the initial configuration directly, instead of through configuration
    // entries at the start of its log.
    members_.push_back(std::make_unique<TestMember>(options, first_));
    Start(*members_.back());
  }
  states_.push_back({.hash = 0, .id = {}, .seen_in = Term(0)});
}

void RandomCluster::Fail(const std::string& what) {
  if (broken_.empty()) {
    broken_ = "seed " + std::to_string(seed_) + ": " + what;
  }
}

std::string RandomCluster::Run() {
  if (!plan_.lose_directories) {
    RunRound();
    return broken_;
  }
  Heal();
  for (int round = 0; round < 2 && broken_.empty() && !stranded_; ++round) {
    // A loss is detectable only after the others have recorded the place.
    for (auto& member : members_) {
      member->FlushStore();
    }
    if (plan_.change_configs) {
      MaybeLoseDirectory(Any());
    }
    RunRound();
  }
  return broken_;
}

void RandomCluster::RunRound() {
  for (size_t i = 0; i < plan_.steps && broken_.empty(); ++i) {
    Step();
  }
  if (broken_.empty()) {
    Heal();
  }
}

// ---- Random steps

void RandomCluster::Step() {
  TestMember& member = Any();
  const uint64_t dice = random_.Below(1000);
  if (dice < 350) {
    Deliver();
    return;
  }
  if (!member.up()) {
    if (dice < 400) {
      Start(member);
    }
    return;
  }
  if (dice < 500) {
    member.core().Tick();
  } else if (dice < 650) {
    Pump(member);
  } else if (dice < 750) {
    member.PersistOne();
  } else if (dice < 850) {
    member.ApplyOne();
  } else if (dice < 880) {
    member.ServeLogRequest();
  } else if (dice < 890) {
    member.ServeSnapshotRequest(Chance(80));
  } else if (dice < 975) {
    StepClient(member);
  } else {
    StepFaults(member);
  }
  if (member.up()) {
    member.core().CheckInvariants();
    Check(member);
  }
}

void RandomCluster::StepClient(TestMember& member) {
  const uint64_t dice = random_.Below(100);
  Core& core = member.core();
  if (dice < 60) {
    std::vector<Proposal> batch(1 + random_.Below(3));
    for (Proposal& proposal : batch) {
      proposal.data =
          Buffer::Copy(std::string(random_.Below(60), static_cast<char>(random_.Below(256))));
    }
    core.Propose(std::move(batch));
  } else if (dice < 85) {
    const uint64_t token = next_token_++;
    reads_[token] = Index(states_.size() - 1);
    core.ReadIndex(token);
    if (Chance(50)) {
      core.AllowReadOverlap();
    }
  } else if (plan_.change_configs) {
    ProposeChange(member);
  }
}

void RandomCluster::ProposeChange(TestMember& member) {
  const ConfChange change{.type = static_cast<ConfChangeType>(random_.Below(4)),
                          .node_id = Any().id()};
  member.core().Propose({{EntryType::kConfChange, EncodeConfChange(change)}});
}

void RandomCluster::StepFaults(TestMember& member) {
  const uint64_t dice = random_.Below(100);
  Core& core = member.core();
  const MemberId other = Any().id();
  // During a membership change, a lost directory may have been the only voter's.
  if (plan_.lose_directories && !plan_.change_configs && Chance(15)) {
    MaybeLoseDirectory(member);
  } else if (dice < 20) {
    Crash(member);
  } else if (dice < 45) {
    member.FlushStore();
    if (Chance(50)) {
      member.Compact(Index(random_.Below(member.store().applied.index.value() + 1)));
    }
  } else if (dice < 55) {
    std::fill(cut_.begin(), cut_.end(), false);
  } else if (dice < 62) {
    for (size_t i = 0; i < cut_.size(); ++i) {
      cut_[i] = Chance(40);
    }
  } else if (dice < 70) {
    core.TransferLeader(other);
  } else if (dice < 76) {
    core.ReportDisconnected(other);
  } else if (dice < 82) {
    core.ReportConnected(other);
  } else if (dice < 90) {
    core.ReportUnreachable(other);
  } else if (dice < 95) {
    core.Campaign();
  } else if (dice < 97) {
    core.Abdicate(other);
  } else {
    core.SetCampaignDelay(static_cast<int>(random_.Below(6)));
  }
}

void RandomCluster::Start(TestMember& member) {
  const bool recovers = member.id() == lost_ && knows_of_loss_;
  if (recovers) {
    member.options().directory = random_.Next64();
  }
  member.Start(random_.Next64(), Chance(50));
  if (recovers) {
    member.core().BeginRecovery();
  }
}

void RandomCluster::Crash(TestMember& member) {
  if (member.id() == lost_) {
    knows_of_loss_ = member.core().recovering();
  }
  member.Crash(random_.Below(member.writes_in_flight() + 1));
}

void RandomCluster::MaybeLoseDirectory(TestMember& member) {
  const bool is_recovering = knows_of_loss_ && (!At(lost_).up() || At(lost_).core().recovering());
  if (is_recovering || NewestStore().conf.voters.size() == 1 || !AllHoldTheirPlaces()) {
    return;
  }
  ++losses_;
  lost_ = member.id();
  // An unaware member could form a majority of an outdated configuration with removed members.
  knows_of_loss_ = plan_.change_configs || Chance(50);
  member.options().directory = random_.Next64();
  member = TestMember(member.options(), first_);
}

void RandomCluster::Pump(TestMember& member) {
  for (Message& message : member.Pump()) {
    CheckDurableBeforeSend(member, message);
    network_.push_back(std::move(message));
  }
  // A directory that is unaware of its loss may learn of it, unless it has been given the place.
  const bool learns_of_loss =
      member.conflict == Conflict::kLogIsOlder && member.id() == lost_ && !knows_of_loss_ &&
      NewestStore().conf.places.members.at(lost_) != Place{member.options().directory};
  if (learns_of_loss) {
    knows_of_loss_ = true;
    member.core().BeginRecovery();
  } else if (member.conflict) {
    Fail("a member reported a conflict");
  }
  while (network_.size() > 400) {
    Lose(network_.front());
    network_.erase(network_.begin());
  }
}

void RandomCluster::Deliver() {
  if (network_.empty()) {
    return;
  }
  // Usually deliver the oldest message, so that the cluster makes progress. Otherwise pick a random
  // one, which reorders messages.
  const size_t position = Chance(70) ? 0 : random_.Below(network_.size());
  const Message message = network_[position];
  if (!Chance(5)) {
    network_.erase(network_.begin() + static_cast<ptrdiff_t>(position));
  }
  const auto side = [this](MemberId id) { return cut_[id.value() - 1]; };
  if (Chance(7) || !At(message.to).up() || side(message.from) != side(message.to)) {
    Lose(message);
    return;
  }
  DeliverNow(message);
}

void RandomCluster::DeliverNow(const Message& message) {
  TestMember& to = At(message.to);
  if (!to.up()) {
    Lose(message);
    return;
  }
  // Encode and decode the message, to test the wire format too.
  const StatusOr<Message> decoded = DecodeMessage(EncodeMessage(message).Flatten());
  MS_CHECK(decoded.ok() && *decoded == message);
  if (message.type == MessageType::kSnap) {
    ++snapshots_;
    if (At(message.from).up()) {
      At(message.from).core().ReportSnapshot(message.to, true);
    }
  }
  to.core().Step(*decoded);
  to.core().CheckInvariants();
  Check(to);
}

void RandomCluster::Lose(const Message& message) {
  if (message.type == MessageType::kSnap && At(message.from).up()) {
    At(message.from).core().ReportSnapshot(message.to, false);
  }
}

// ---- Recovery after the faults

void RandomCluster::Heal() {
  std::fill(cut_.begin(), cut_.end(), false);
  for (auto& member : members_) {
    if (!member->up()) {
      Start(*member);
    }
  }
  // A new proposal must commit, and all members must apply it.
  size_t before = states_.size();
  bool proposed = false;
  for (int round = 0; round < 400 && broken_.empty(); ++round) {
    for (auto& member : members_) {
      member->core().Tick();
      if (!proposed && member->core().role() == Role::kLeader && round > 20) {
        proposed = member->core().Propose({{.data = Buffer::Static("last")}}).outcome ==
                   ProposeOutcome::kAccepted;
      }
    }
    for (int i = 0; i < 6; ++i) {
      for (auto& member : members_) {
        Pump(*member);
        while (member->PersistOne() || member->ServeLogRequest() ||
               member->ServeSnapshotRequest(true) || member->ApplyOne()) {
          Check(*member);
        }
        Check(*member);
      }
      for (const Message& message : std::exchange(network_, {})) {
        DeliverNow(message);
      }
    }
    if (proposed && states_.size() > before && Converged() && AllHoldTheirPlaces()) {
      return;
    }
  }
  stranded_ = StrandedByRemoval() || LostQuorum();
  if (!stranded_) {
    Fail("no agreement after the faults ended");
  }
}

// Recognizes a known limitation, which about one seed in several thousand reaches. A leader removes
// itself, and a voter with a shorter log never learns that the removal was committed. That voter
// needs the former leader's vote if it is alone, or if a third one has lost its directory. The real
// server avoids this case by transferring its leadership before it removes itself.
bool RandomCluster::StrandedByRemoval() {
  const bool one_is_lost = knows_of_loss_ && At(lost_).core().recovering();
  return std::ranges::any_of(members_, [&](const auto& member) {
    const CoreStatus gone = member->core().GetStatus();
    const Voters& voters = gone.conf_state.voters;
    const auto waits_for_it = [&](MemberId id) {
      const CoreStatus left = At(id).core().GetStatus();
      return !At(id).core().recovering() && HasMember(left.conf_state.voters, gone.id) &&
             left.last.index < gone.last.index;
    };
    return (voters.size() == 1 || one_is_lost) && !HasMember(voters, gone.id) &&
           std::ranges::any_of(voters, waits_for_it);
  });
}

// Returns true if one of two voters has lost its directory. The other has then lost its quorum, and
// only an operator can help. The safety checks apply all the same.
bool RandomCluster::LostQuorum() {
  return std::ranges::any_of(members_, [this](const auto& survivor) {
    const ConfState& conf = survivor->store().conf;
    if (survivor->id() == lost_ || conf.voters.size() != 2 ||
        !HasMember(conf.voters, survivor->id()) || !HasMember(conf.voters, lost_)) {
      return false;
    }
    const auto place = conf.places.members.find(lost_);
    return place == conf.places.members.end()
               ? At(lost_).core().recovering()
               : place->second != Place{At(lost_).options().directory};
  });
}

bool RandomCluster::AllHoldTheirPlaces() {
  const ConfState& conf = NewestStore().conf;
  Places expected;
  for (const auto& member : members_) {
    if (IsMember(conf, member->id())) {
      expected.members[member->id()] = {member->options().directory};
    }
  }
  return expected.members.size() == 1 || conf.places == expected;
}

const StoreState& RandomCluster::NewestStore() const {
  const auto ahead =
      std::max_element(members_.begin(), members_.end(), [](const auto& a, const auto& b) {
        return a->store().applied.index < b->store().applied.index;
      });
  return (*ahead)->store();
}

bool RandomCluster::Converged() {
  const StoreState& best = NewestStore();
  for (const auto* list : {&best.conf.voters, &best.conf.learners}) {
    for (MemberId id : *list) {
      if (At(id).store().applied != best.applied || At(id).store().hash != best.hash ||
          At(id).core().recovering()) {
        return false;
      }
    }
  }
  return true;
}

// ---- Safety checks

void RandomCluster::Check(TestMember& member) {
  CheckWritten(member);
  CheckApplied(member);
  CheckLeaders(member);
  CheckReads(member);
}

void RandomCluster::CheckWritten(TestMember& member) {
  for (const Entry& entry : std::exchange(member.written, {})) {
    // Skip entries that have been overwritten or compacted since they were written.
    if (member.ViewTermAt(entry.index) != entry.term) {
      continue;
    }
    const std::optional<Term> before = member.ViewTermAt(entry.index.Prev());
    if (!before) {
      continue;
    }
    const KnownEntry now{.content = HashOf(0, entry), .before = *before};
    const auto [at, is_new] =
        entries_.emplace(std::pair(entry.term.value(), entry.index.value()), now);
    if (!is_new && (at->second.content != now.content || at->second.before != now.before)) {
      Fail("two entries with one id (log matching)");
    }
  }
}

void RandomCluster::CheckApplied(TestMember& member) {
  const Term term = member.core().term();
  member.applied.clear();
  const StoreState& store = member.store();
  const uint64_t index = store.applied.index.value();
  if (index < states_.size()) {
    if (states_[index].hash != store.hash || states_[index].id != store.applied) {
      Fail("two states at index " + std::to_string(index) + ", terms " +
           std::to_string(states_[index].id.term.value()) + " and " +
           std::to_string(store.applied.term.value()) + " (state machine safety)");
    }
    return;
  }
  if (index != states_.size()) {
    Fail("a store skipped an index that no member has applied");
    return;
  }
  states_.push_back({.hash = store.hash, .id = store.applied, .seen_in = term});
  CheckDurable(store.applied);
}

void RandomCluster::CheckDurable(EntryId id) {
  if (plan_.change_configs || losses_ > 0) {
    return;
  }
  size_t holders = 0;
  for (const auto& member : members_) {
    holders += member->HasDurably(id) ? 1 : 0;
  }
  if (holders <= plan_.voter_count / 2) {
    Fail("applied although no majority has it on disk");
  }
}

void RandomCluster::CheckDurableBeforeSend(const TestMember& member, const Message& message) {
  const HardState& disk = member.disk_hard_state();
  const bool term_is_old = disk.term > message.term;
  const auto voted_for = [&](MemberId id) { return disk.term == message.term && disk.vote == id; };
  if (message.type == MessageType::kVote && !term_is_old && !voted_for(member.id())) {
    Fail("requested votes before its own vote was on disk");
  }
  if (message.reject || term_is_old) {
    return;
  }
  if (message.type == MessageType::kVoteResp && !voted_for(message.to)) {
    Fail("voted before the vote was on disk");
  }
  if (message.type == MessageType::kAppResp && member.disk_last() < message.index) {
    Fail("acknowledged entries that are not on disk");
  }
}

void RandomCluster::CheckLeaders(TestMember& member) {
  for (const SoftState& soft : std::exchange(member.soft_states, {})) {
    if (soft.role != Role::kLeader) {
      continue;
    }
    const auto [at, is_new] = leaders_.emplace(soft.term, member.id());
    if (at->second != member.id()) {
      Fail("two leaders in one term (election safety)");
    }
    if (!is_new) {
      continue;
    }
    for (size_t i = 1; i < states_.size(); ++i) {
      const KnownState& state = states_[i];
      const bool held = state.id.index <= member.view_compacted() ||
                        member.ViewTermAt(state.id.index) == state.id.term;
      if (state.seen_in < soft.term && !held) {
        Fail("a leader lacks a committed entry (leader completeness)");
      }
    }
  }
}

void RandomCluster::CheckReads(TestMember& member) {
  for (const ReadResult& read : std::exchange(member.reads, {})) {
    const auto pending = reads_.find(read.token);
    if (pending == reads_.end()) {
      Fail("a read completed twice");
      continue;
    }
    if (read.outcome == ReadOutcome::kOk) {
      ++reads_done_;
      if (read.index < pending->second) {
        Fail("a stale read index (linearizability)");
      }
    }
    reads_.erase(pending);
  }
}

}  // namespace mainstay::raft
