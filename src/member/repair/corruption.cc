#include "member/repair/corruption.h"

#include <algorithm>
#include <map>
#include <string>
#include <utility>

#include "base/common/fault_injection.h"
#include "base/common/http_status.h"
#include "base/common/json.h"
#include "base/common/log.h"
#include "member/datadir/data_dir.h"
#include "member/repair/query_members.h"

namespace mainstay::server {
namespace {

bool SameBase(const mvcc::ReadView::KvHash& a, const mvcc::ReadView::KvHash& b) {
  return a.compact_revision == b.compact_revision;
}

}  // namespace

std::optional<PeerHashResponse> ParseHashResponse(const transport::CallResponse& result) {
  PeerHashResponse out;
  if (result.status == kHttpBadRequest) {
    // etcd responds with status 400 for both a compacted and a future revision. Only the error text
    // tells the two apart.
    if (result.body.find("required revision has been compacted") != std::string::npos) {
      out.error = Error::kCompacted;
      return out;
    }
    if (result.body.find("required revision is a future revision") != std::string::npos) {
      out.error = Error::kFutureRev;
      return out;
    }
    return std::nullopt;
  }
  if (result.status != kHttpOk) {
    return std::nullopt;
  }
  // The body has the following form, with zero fields omitted:
  //  {"header":{"cluster_id":1,"member_id":2,"revision":3,"raft_term":4},"hash":5,
  //   "compact_revision":6,"hash_revision":7}
  const Json json(result.body);
  out.revision = json["header"]["revision"].Signed();
  out.hash.hash = static_cast<uint32_t>(json["hash"].Unsigned());
  out.hash.compact_revision = json["compact_revision"].Signed();
  out.hash.hash_revision = json["hash_revision"].Signed();
  return json.ok() && json["header"].exists() ? std::optional(out) : std::nullopt;
}

CorruptionMonitor::CorruptionMonitor(Params params)
    : p_(std::move(params)),
      start_checked_(!p_.options.initial_corrupt_check || !p_.was_initialized ||
                     p_.cluster.migrating() || p_.peers == nullptr),
      next_periodic_(p_.clock.Now() + p_.options.corrupt_check_time),
      next_compaction_(p_.clock.Now() + p_.options.compact_hash_check_time) {}

bool CorruptionMonitor::Due(MonoTime* at, std::chrono::nanoseconds every, MonoTime now) const {
  if (every.count() <= 0 || now < *at) {
    return false;
  }
  *at = now + every;
  // Skip the periodic and compaction checks on followers and during a live migration from etcd. A
  // migration can spread one revision over several Raft entries, so two healthy members may have
  // different hashes at the same revision.
  return p_.peers != nullptr && p_.shared.leadership.leads() && !p_.cluster.migrating();
}

void CorruptionMonitor::Tick(MonoTime now) {
  if (!start_checked() && !start_running_.exchange(true)) {
    CheckAtStart();
  }
  if (Due(&next_periodic_, p_.options.corrupt_check_time, now) &&
      !periodic_running_.exchange(true)) {
    CheckPeriodically();
  }
  const auto every = p_.options.compact_hash_check ? p_.options.compact_hash_check_time
                                                   : std::chrono::nanoseconds(0);
  if (Due(&next_compaction_, every, now) && !compaction_running_.exchange(true)) {
    CheckCompactions();
  }
}

// ---- Querying the peers

void CorruptionMonitor::QueryPeers(int64_t revision,
                                   std::chrono::nanoseconds own_hash_took,
                                   absl::AnyInvocable<void(PeerResponses)> then) {
  std::vector<MemberId> others;
  const std::shared_ptr<const membership::View> view = p_.cluster.view();
  for (const auto& [id, member] : view->members) {
    if (id != p_.self) {
      others.push_back(id);
    }
  }
  transport::Call call;
  call.path = transport::kHashKvPath;
  call.content_type = "application/json";
  call.body =
      "{\"revision\":" + std::to_string(revision - (MS_FAULT(kHashOtherRevision) ? 1 : 0)) + "}";
  QueryMembers(
      *p_.peers, others, call, kRequestTimeout + kPeerSlowness * own_hash_took,
      [then = std::move(then)](std::vector<MemberResponse> responses) mutable {
        PeerResponses all;
        for (const MemberResponse& one : responses) {
          const PeerHashResponse none{.error = Error::kTimeout};
          all.push_back(
              {one.member, one.result.ok() ? ParseHashResponse(*one.result).value_or(none) : none});
        }
        then(std::move(all));
      });
}

// Requests hashes from the peers that are comparable with `own`, this member's hash. Normally that
// means each peer's hash at the revision of `own`.
//
// The exception is a store that was compacted at exactly that revision. Members save a hash at each
// compaction, and a peer would respond with that saved hash. The saved hash includes the compacted
// data, but `own` does not. So this function instead requests each peer's current hash, which is
// always computed anew. Peers at other revisions are ignored.
void CorruptionMonitor::QueryComparableHashes(const PeerHashResponse& own,
                                              std::chrono::nanoseconds own_hash_took,
                                              absl::AnyInvocable<void(PeerResponses)> then) {
  const int64_t revision = own.hash.hash_revision;
  if (revision != own.hash.compact_revision) {
    return QueryPeers(revision, own_hash_took, std::move(then));
  }
  QueryPeers(0, own_hash_took, [revision, then = std::move(then)](PeerResponses peers) mutable {
    for (PeerResponse& peer : peers) {
      PeerHashResponse& theirs = peer.result;
      if (theirs.error == Error::kOk && theirs.revision != revision) {
        theirs.error = theirs.revision < revision ? Error::kFutureRev : Error::kCompacted;
      }
    }
    then(std::move(peers));
  });
}

// ---- The initial check

// Catches up with the leader through a read barrier, and then compares this member's hash with the
// peers' hashes. Without catching up, this member could request a hash for an old revision that the
// peers have already compacted away.
void CorruptionMonitor::CheckAtStart() {
  p_.barrier([this](bool reached) {
    if (!reached) {
      start_running_.store(false);  // The next tick tries again.
      return;
    }
    MS_LOG(kInfo, "starting initial corruption check")
        .Hex("local-member-id", p_.self.value())
        .Duration("timeout", kRequestTimeout);
    p_.hash(0, [this, began = p_.clock.Now()](const PeerHashResponse& own) {
      if (own.error != Error::kOk) {
        start_running_.store(false);
        return;
      }
      QueryComparableHashes(own, p_.clock.Now() - began,
                            [this, own](const PeerResponses& peers) { JudgeStart(own, peers); });
    });
  });
}

CorruptionMonitor::Tally CorruptionMonitor::TallyStart(const PeerHashResponse& own,
                                                       const PeerResponses& peers) const {
  Tally out;
  const std::shared_ptr<const membership::View> cluster = p_.cluster.view();
  std::map<uint32_t, size_t> voters_by_hash;
  const auto count = [&](MemberId id, uint32_t hash) {
    const membership::Member* const member = cluster->Find(id);
    voters_by_hash[hash] += member != nullptr && !member->is_learner ? 1 : 0;
  };
  count(p_.self, own.hash.hash);
  for (const PeerResponse& peer : peers) {
    const PeerHashResponse& theirs = peer.result;
    if (theirs.error != Error::kOk) {
      MS_LOG(kWarn, theirs.error == Error::kFutureRev ? "cannot fetch hash from slow remote peer"
                                                      : "cannot fetch hash from remote peer")
          .Hex("local-member-id", p_.self.value())
          .Hex("remote-peer-id", peer.id.value())
          .Num("local-member-revision", own.hash.hash_revision);
      continue;
    }
    const bool equal = theirs.hash.hash == own.hash.hash;
    const bool comparable = equal || SameBase(theirs.hash, own.hash);
    if (comparable) {
      ++out.compared;
      out.mismatches += equal ? 0 : 1;
      count(peer.id, theirs.hash.hash);
    }
    if (equal) {
      continue;
    }
    MS_LOG(kWarn, comparable ? "found different hash values from remote peer"
                             : "found different compact revision values from remote peer")
        .Hex("local-member-id", p_.self.value())
        .Num("local-member-revision", own.hash.hash_revision)
        .Num("local-member-compact-revision", own.hash.compact_revision)
        .Unsigned("local-member-hash", own.hash.hash)
        .Hex("remote-peer-id", peer.id.value())
        .Num("remote-peer-compact-revision", theirs.hash.compact_revision)
        .Unsigned("remote-peer-hash", theirs.hash.hash);
  }
  for (const auto& [hash, voters] : voters_by_hash) {
    if (voters > cluster->Voters().size() / 2) {
      (hash == own.hash.hash ? out.confirmed : out.outvoted) = true;
    }
  }
  return out;
}

void CorruptionMonitor::JudgeStart(const PeerHashResponse& own, const PeerResponses& peers) {
  const Tally tally = TallyStart(own, peers);
  const bool disputed = tally.mismatches > 0 && !tally.confirmed && !tally.outvoted;
  const bool compared_nothing = tally.compared == 0 && !peers.empty() && !tally.confirmed;
  if ((disputed || compared_nothing) && tally.compared < peers.size() &&
      ++start_rounds_ < kStartRoundsMax) {
    // The result is inconclusive, but the peers that could not be compared may still decide it. Let
    // the next Tick() repeat the check.
    start_running_.store(false);
    return;
  }
  if (disputed) {
    p_.shared.fatal.Raise(DataLoss("checkInitialHashKV failed: " + p_.options.name +
                                   " found data inconsistency with peers"));
    return;
  }
  if (tally.outvoted) {
    p_.diverged(std::string(kDivergedFaultPrefix) + "history than the majority's at revision " +
                std::to_string(own.hash.hash_revision));
  } else if (compared_nothing) {
    MS_LOG(kWarn,
           "the initial corruption check could not compare this member with any peer; compare "
           "them with `mainstayctl endpoint hashkv --cluster`")
        .Hex("local-member-id", p_.self.value());
  } else {
    MS_LOG(kInfo, "initial corruption checking passed; no corruption")
        .Hex("local-member-id", p_.self.value())
        .Unsigned("number-of-peers-checked", tally.compared);
  }
  start_checked_.store(true, std::memory_order_release);
  p_.shared.timer.Wake();
}

// ---- The periodic check

void CorruptionMonitor::CheckPeriodically() {
  // Hash this member's store twice. Compare the first result (`before`) with the peers' hashes.
  // After the peers have responded, run a read barrier and compute the second result (`after`).
  // This member is then up to date, so a peer that reported a higher revision than `after` must be
  // corrupt.
  p_.hash(0, [this, began = p_.clock.Now()](const PeerHashResponse& before) {
    if (before.error != Error::kOk) {
      periodic_running_.store(false);
      return;
    }
    QueryComparableHashes(before, p_.clock.Now() - began, [this, before](PeerResponses peers) {
      p_.barrier([this, before, peers = std::move(peers)](bool reached) mutable {
        if (!reached) {
          periodic_running_.store(false);
          return;
        }
        p_.hash(0, [this, before, peers = std::move(peers)](const PeerHashResponse& after) {
          if (after.error == Error::kOk) {
            JudgePeriodic(before, after, peers);
          }
          periodic_running_.store(false);
        });
      });
    });
  });
}

void CorruptionMonitor::JudgePeriodic(const PeerHashResponse& before,
                                      const PeerHashResponse& after,
                                      const PeerResponses& peers) {
  // `wrong` is the first corrupt member that is found. Only that member gets a CORRUPT alarm,
  // because one alarm is enough to stop all writes.
  std::optional<MemberId> wrong;
  const auto found = [&](MemberId id, std::string_view what) {
    MS_LOG(kWarn, what)
        .Hex("corrupted-member-id", id.value())
        .Num("revision", before.hash.hash_revision)
        .Num("compact-revision", before.hash.compact_revision)
        .Unsigned("hash", before.hash.hash);
    wrong = wrong.value_or(id);
  };
  if (after.hash.hash_revision == before.hash.hash_revision && SameBase(after.hash, before.hash) &&
      after.hash.hash != before.hash.hash) {
    found(p_.self, "found hash mismatch");
  }
  int checked = 0;
  for (const PeerResponse& peer : peers) {
    const PeerHashResponse& theirs = peer.result;
    if (theirs.error != Error::kOk || !SameBase(theirs.hash, before.hash)) {
      MS_LOG(kWarn, "skipped checking hash of a peer")
          .Num("revision", before.hash.hash_revision)
          .Num("leader-compact-revision", before.hash.compact_revision)
          .Hex("follower-peer-id", peer.id.value())
          .Num("follower-compact-revision", theirs.hash.compact_revision);
    } else {
      ++checked;
    }
    if (theirs.error != Error::kOk) {
      continue;
    }
    if (theirs.revision > after.revision) {
      found(peer.id, "revision from follower must be less than or equal to leader's");
    } else if (theirs.hash.compact_revision > after.hash.compact_revision) {
      found(peer.id, "compact revision from follower must be less than or equal to leader's");
    } else if (SameBase(theirs.hash, before.hash) && theirs.hash.hash != before.hash.hash) {
      found(peer.id, "same compact revision then hashes must match");
    }
  }
  if (wrong) {
    p_.raise_alarm(*wrong);
  }
  MS_LOG(kInfo, "finished peer corruption check").Num("number-of-peers-checked", checked);
}

// ---- The compaction check

void CorruptionMonitor::CheckCompactions() {
  std::vector<mvcc::ReadView::KvHash> hashes = p_.compactions();
  std::erase_if(hashes, [this](const auto& hash) {
    return hash.hash_revision <= compaction_checked_.load();
  });
  CheckCompaction(std::move(hashes), 0);
}

// Compares hashes[at], which this member computed at one compaction, with the peers' hashes of the
// same compaction. If the result is inconclusive, continues with the next older compaction.
void CorruptionMonitor::CheckCompaction(std::vector<mvcc::ReadView::KvHash> hashes, size_t at) {
  if (at >= hashes.size() || !p_.shared.accepting.load()) {
    MS_LOG(kInfo, "finished compaction hash check").Unsigned("number-of-hashes-checked", at);
    compaction_running_.store(false);
    return;
  }
  const int64_t revision = hashes[at].hash_revision;
  QueryPeers(revision, {},
             [this, hashes = std::move(hashes), at](const PeerResponses& peers) mutable {
               if (JudgeCompaction(hashes[at], peers)) {
                 compaction_checked_.store(hashes[at].hash_revision);
                 MS_LOG(kInfo, "finished compaction hash check")
                     .Unsigned("number-of-hashes-checked", at + 1);
                 compaction_running_.store(false);
                 return;
               }
               CheckCompaction(std::move(hashes), at + 1);
             });
}

bool CorruptionMonitor::JudgeCompaction(const mvcc::ReadView::KvHash& own,
                                        const PeerResponses& peers) {
  std::map<uint32_t, std::vector<MemberId>> by_hash{{own.hash, {p_.self}}};
  size_t compared = 0;
  for (const PeerResponse& peer : peers) {
    if (peer.result.error != Error::kOk || !SameBase(peer.result.hash, own)) {
      MS_LOG(kWarn, "skipped checking hash of a peer")
          .Num("revision", own.hash_revision)
          .Num("leader-compact-revision", own.compact_revision)
          .Hex("follower-peer-id", peer.id.value())
          .Num("follower-compact-revision", peer.result.hash.compact_revision);
      continue;
    }
    ++compared;
    by_hash[peer.result.hash.hash].push_back(peer.id);
  }
  if (by_hash.size() == 1) {
    return compared == peers.size();
  }
  const size_t quorum = (peers.size() + 1) / 2 + 1;
  const auto right = std::find_if(by_hash.begin(), by_hash.end(),
                                  [&](const auto& one) { return one.second.size() >= quorum; });
  if (right == by_hash.end()) {
    MS_LOG(kError, "Detected compaction hash mismatch but cannot identify the corrupted members")
        .Num("revision", own.hash_revision)
        .Num("compact-revision", own.compact_revision);
    p_.raise_alarm(MemberId(0));
    return true;
  }
  for (const auto& [hash, members] : by_hash) {
    if (hash == right->first) {
      continue;
    }
    for (const MemberId id : members) {
      MS_LOG(kError, "Detected compaction hash mismatch")
          .Num("revision", own.hash_revision)
          .Num("compact-revision", own.compact_revision)
          .Unsigned("quorum-hash", right->first)
          .Unsigned("member-hash", hash)
          .Hex("corrupted-member-id", id.value());
      p_.raise_alarm(id);
    }
  }
  return true;
}

}  // namespace mainstay::server
