// Defragment, hashes, leadership moves and downgrades.
#include <utility>

#include "common/coding.h"
#include "common/log.h"
#include "proto/membershippb/membership.pb.h"
#include "request/version.h"
#include "server/member.h"
#include "wire/parse.h"

namespace mainstay::server {

Error Member::Defragment(ReplyTo reply_to) {
  return jobs_.Run(
      [this] {
        const MonoTime start = env_.clock.Now();
        defragmenting_.fetch_add(1);
        metrics_.defrag_inflight.Set(1);
        const std::string dir = stores_.dir();
        MS_LOG(kInfo, "defragmenting").Str("path", dir);
        // A snapshot may replace the store meanwhile: this one then stays until it is done.
        const Status status = stores_.backend()->CompactAll(&stops_);
        if (defragmenting_.fetch_sub(1) == 1) {
          metrics_.defrag_inflight.Set(0);
        }
        const auto took = env_.clock.Now() - start;
        metrics_.defrag_seconds.Observe(Seconds(took));
        if (status.ok()) {
          MS_LOG(kInfo, "finished defragmenting").Str("path", dir).Duration("took", took);
          return NewReply();
        }
        if (stops_.load()) {
          MS_LOG(kInfo, "stopped defragmenting: this member ends").Str("path", dir);
          return NewReply(Error::kStopped);
        }
        MS_LOG(kError, "failed to defragment").Error(Message(status));
        return NewReply(Error::kInternal);
      },
      reply_to);
}

Error Member::Hash(ReplyTo reply_to) {
  return jobs_.Run(
      [this] {
        const MonoTime start = env_.clock.Now();
        StatusOr<uint32_t> hash = View().HashAll();
        metrics_.hash_seconds.Observe(Seconds(env_.clock.Now() - start));
        if (!hash.ok()) {
          MS_LOG(kError, "failed to hash the store").Error(Message(hash.status()));
          return NewReply(Error::kInternal);
        }
        Reply reply = NewReply();
        reply.body = HashResult{*hash};
        return reply;
      },
      reply_to);
}

// Off the hot threads; until it is done no row of the compaction goes. A pool that is full means no
// stored hash: HashKV then computes one with the new watermark.
void Member::HashCompaction(CompactionBegun begun) {
  const uint64_t generation = compaction_hashes_.generation();
  const bool taken = upkeep_pool_.TrySubmit([this, generation, begun = std::move(begun)] {
    const StatusOr<mvcc::ReadView::KvHash> hash =
        begun.after.HashKvWith(begun.revision, begun.previous);
    if (!hash.ok()) {
      MS_LOG(kError, "failed to hash the store at a compaction").Error(Message(hash.status()));
      return;
    }
    compaction_hashes_.Store(*hash, generation);
    MS_LOG(kInfo, "storing new hash")
        .Unsigned("hash", hash->hash)
        .Num("compact-revision", begun.revision)
        .Num("revision", hash->hash_revision);
  });
  if (!taken) {
    MS_LOG(kWarn, "the store is not hashed at a compaction: the pool is full");
  }
}

Error Member::HashKv(int64_t revision, ReplyTo reply_to) {
  return jobs_.Run(
      [this, revision] {
        if (const auto stored = compaction_hashes_.Find(revision)) {
          Reply reply = NewReply();
          reply.revision = View().revision();
          reply.body = HashKvResult{stored->hash, stored->compact_revision, stored->hash_revision};
          return reply;
        }
        const MonoTime start = env_.clock.Now();
        const mvcc::ReadView view = View();
        StatusOr<ErrorOr<mvcc::ReadView::KvHash>> hash = view.HashKv(revision);
        metrics_.hash_rev_seconds.Observe(Seconds(env_.clock.Now() - start));
        if (!hash.ok()) {
          MS_LOG(kError, "failed to hash the store").Error(Message(hash.status()));
          return NewReply(Error::kInternal);
        }
        Reply reply = NewReply(hash->error());
        reply.revision = view.revision();
        if (hash->ok()) {
          reply.body =
              HashKvResult{(*hash)->hash, (*hash)->compact_revision, (*hash)->hash_revision};
        }
        return reply;
      },
      reply_to);
}

// ---- comparing members

void Member::HashForCheck(int64_t revision, CorruptionMonitor::HashThen then) {
  const auto kept = std::make_shared<CorruptionMonitor::HashThen>(std::move(then));
  const ReplyTo done = deferred_.Add([kept](const Reply& reply) {
    HashAnswer answer{.error = reply.error, .revision = reply.revision};
    if (const auto* hash = std::get_if<HashKvResult>(&reply.body)) {
      answer.hash = {hash->hash, hash->compact_revision, hash->hash_revision};
    }
    (*kept)(answer);
  });
  if (done.sink == nullptr) {
    (*kept)({.error = Error::kTooManyRequests});
    return;
  }
  if (const Error error = HashKv(revision, done); error != Error::kOk) {
    AnswerError(done, error);
  }
}

CorruptionMonitor::Params Member::CorruptionParams() {
  return {
      .options = options_,
      .clock = env_.clock,
      .shared = shared_,
      .cluster = *boot_.cluster,
      .peers = env_.peers,
      .self = boot_.self,
      .was_initialised = boot_.was_initialised,
      .hash = [this](int64_t revision,
                     CorruptionMonitor::HashThen then) { HashForCheck(revision, std::move(then)); },
      .compactions = [this] { return compaction_hashes_.All(); },
      .barrier =
          [this](absl::AnyInvocable<void(bool)> then) {
            const auto kept = std::make_shared<absl::AnyInvocable<void(bool)>>(std::move(then));
            const ReplyTo done =
                deferred_.Add([kept](const Reply& reply) { (*kept)(reply.error == Error::kOk); });
            if (done.sink == nullptr) {
              (*kept)(false);
              return;
            }
            if (const Error error = ReadBarrier(done, MonoTime{0}); error != Error::kOk) {
              AnswerError(done, error);
            }
          },
      .raise_alarm = [this](MemberId member) { RaiseCorruptAlarm(member); },
      .diverged = [this](const std::string& reason) { store_repair_.Diverged(reason); }};
}

void Member::RaiseCorruptAlarm(MemberId member) {
  Proposal proposal;
  proposal.kind = RequestKind::kAlarm;
  proposal.request = EncodeAlarmRequest({member, AlarmType::kCorrupt}, /*active=*/true);
  if (const Error error = proposer_.ProposeOwn(std::move(proposal)); error != Error::kOk) {
    MS_LOG(kError, "failed to raise the CORRUPT alarm; the next check will find it again")
        .Hex("corrupted-member-id", member.value());
  }
}

// ---- a store that is replaced

LogRepair::Params Member::LogRepairParams() {
  const raft::InitialState& log = boot_.initial;
  const Term last = log.entries.empty() ? log.compacted.term : log.entries.back().term;
  return {.metrics = env_.metrics,
          .files = env_.files,
          .pool = pool_,
          .shared = shared_,
          .peers = env_.peers,
          .self = boot_.self,
          .member_dir = boot_.dir.member,
          .fault = boot_.log_fault,
          .last_term = last,
          .force_vote = options_.force_vote};
}

StoreRepair::Params Member::StoreRepairParams() {
  return {.clock = env_.clock,
          .metrics = env_.metrics,
          .files = env_.files,
          .pool = pool_,
          .shared = shared_,
          .cluster = *boot_.cluster,
          .stores = stores_,
          .peers = env_.peers,
          .self = boot_.self,
          .member_dir = boot_.dir.member,
          .fault = boot_.store_fault,
          .ready = [this] { return ready(); },
          .facts = [this] { return Facts(); },
          .receiving = [this] { return snapshot_receiver_.busy(); },
          .hand_over = [this](absl::AnyInvocable<void(bool)> done) { HandOver(std::move(done)); },
          .alarm_raised = [this] { return boot_.alarms->corrupt(); },
          .raise_alarm = [this](MemberId member) { RaiseCorruptAlarm(member); }};
}

bool Member::GiveStore(const StoreRequest& request) {
  if (shared_.applied_index.load() < request.at.value()) {
    return false;
  }
  snapshot_sender_.RequestStore(request.member, request.at);
  return true;
}

std::optional<Reply> Member::MoveLeader(MemberId target, ReplyTo reply_to) {
  if (!shared_.is_leader.load()) {
    return NewReply(Error::kNotLeader);
  }
  const std::shared_ptr<const membership::View> view = boot_.cluster->view();
  const membership::Member* successor = view->Find(target);
  if (successor == nullptr || successor->is_learner) {
    return NewReply(Error::kBadLeaderTransferee);
  }
  if (target == boot_.self) {
    return NewReply();
  }
  const MonoTime deadline = env_.clock.Now() + options_.request_timeout();
  return driver_.Transfer({target, reply_to, deadline})
             ? std::nullopt
             : std::optional(NewReply(Error::kTooManyRequests));
}

void Member::HandOver(absl::AnyInvocable<void(bool handed_over)> done) {
  const bool leads = shared_.is_leader.load();
  if (!leads || boot_.cluster->view()->Voters().size() < 2) {
    MS_LOG(kInfo, leads ? "skipped leadership transfer for single voting member cluster"
                        : "skipped leadership transfer; local server is not leader")
        .Hex("local-member-id", boot_.self.value())
        .Hex("current-leader-member-id", shared_.leader.load());
    return done(true);
  }
  auto shared_done = std::make_shared<decltype(done)>(std::move(done));
  const ReplyTo reply_to = deferred_.Add([this, shared_done](const Reply& reply) {
    const bool handed_over = reply.error == Error::kOk || reply.error == Error::kNotLeader;
    if (!handed_over) {
      MS_LOG(kWarn, "leadership transfer failed").Hex("local-member-id", boot_.self.value());
    }
    (*shared_done)(handed_over);
  });
  const MonoTime deadline = env_.clock.Now() + 2 * options_.election_timeout;
  if (reply_to.sink == nullptr || !driver_.Transfer({raft::kNoMember, reply_to, deadline})) {
    deferred_.Forget(reply_to);
    (*shared_done)(false);
  }
}

// ---- downgrade

std::optional<Reply> Member::Downgrade(DowngradeAction action,
                                       std::string_view version,
                                       ReplyTo reply_to) {
  if (action == DowngradeAction::kCancel) {
    if (!boot_.cluster->view()->downgrade.enabled) {
      MS_LOG(kWarn, "failed to cancel downgrade").Error("etcdserver: no inflight downgrade job");
      return DowngradeTo(action, "", reply_to);
    }
    return ProposeDowngrade(false, "", reply_to);
  }
  const std::optional<Version> target = ParseDowngradeTarget(version);
  if (!target) {
    return NewReply(Error::kWrongDowngradeVersionFormat);
  }
  return AfterBarrier(reply_to, [this, action, full = target->Full(), reply_to](Error error) {
    return error == Error::kOk ? DowngradeTo(action, full, reply_to)
                               : std::optional(NewReply(error));
  });
}

std::optional<Reply> Member::DowngradeTo(DowngradeAction action,
                                         std::string target,
                                         ReplyTo reply_to) {
  const std::shared_ptr<const membership::View> cluster = boot_.cluster->view();
  const std::optional<Version> current = ParseServerVersion(cluster->cluster_version);
  if (!current) {
    return NewReply(Error::kClusterVersionUnavailable);
  }
  Reply reply = NewReply();
  reply.body = DowngradeResult{current->Short()};
  if (action == DowngradeAction::kCancel) {
    return reply;
  }
  if (target != Version{current->major, current->minor - 1}.Full()) {
    return NewReply(Error::kInvalidDowngradeTargetVersion);
  }
  if (cluster->downgrade.enabled) {
    return NewReply(Error::kDowngradeInProcess);
  }
  if (action == DowngradeAction::kValidate) {
    return reply;
  }
  return ProposeDowngrade(true, std::move(target), reply_to);
}

std::optional<Reply> Member::ProposeDowngrade(bool enabled, std::string target, ReplyTo reply_to) {
  const ReplyTo done = deferred_.Add([this, reply_to](const Reply& applied) {
    Reply reply = NewReply(applied.error);
    if (const auto version = ParseServerVersion(boot_.cluster->view()->cluster_version)) {
      reply.body = DowngradeResult{version->Short()};
    }
    Answer(reply_to, std::move(reply));
  });
  if (done.sink == nullptr) {
    return NewReply(Error::kTooManyRequests);
  }
  membershippb::DowngradeInfoSetRequest request;
  request.set_enabled(enabled);
  if (enabled) {
    request.set_ver(std::move(target));
  }
  Proposal proposal;
  proposal.kind = RequestKind::kDowngradeInfoSet;
  proposal.request = wire::Serialize(request);
  proposal.reply_to = done;
  if (const Error error = proposer_.ProposeOwn(std::move(proposal)); error != Error::kOk) {
    deferred_.Forget(done);
    return NewReply(error);
  }
  return std::nullopt;
}

}  // namespace mainstay::server
