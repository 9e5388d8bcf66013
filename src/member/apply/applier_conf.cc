// The part of Applier that applies configuration changes. The membership in the store and the
// configuration in the Raft core must change at the same entry. The core runs on the raft thread,
// so the applier pauses at the entry until RaftDriver confirms the change.
#include <utility>

#include "base/common/log.h"
#include "member/apply/applier.h"
#include "member/datadir/non_key_state.h"
#include "raft/codec.h"
#include "raft/conf_change.h"

namespace mainstay::member {

void Applier::BeginConf(ApplyItem&& item) {
  StatusOr<raft::ConfChange> effect = raft::DecodeChangeOf(item.entry);
  if (!effect.ok()) {
    // Other members may understand the change. If this one skipped it, it would count majorities
    // among other voters than they do, so it stops.
    return StopAt(item, effect.status());
  }
  ConfWait& wait = conf_wait_.emplace(ConfWait{});
  wait.item = std::move(item);
  // The bytes of the context belong to the entry, so the view stays valid.
  wait.change = {static_cast<membership::ChangeType>(effect->type), effect->node_id,
                 effect->context.view()};
  // The change was valid when it was proposed, but an earlier entry may have removed the member or
  // taken its URL since. Every member validates it against the same state, so all decide alike. As
  // in etcd, a refused change still goes to the Raft core, but without a member ID, so that it
  // changes no voter or learner there.
  //
  // A change of places takes the same path on purpose. It is an update without a member ID, whose
  // context holds the places. The membership refuses it, as an etcd member does, and only the Raft
  // core acts on it.
  wait.refusal = p_.state.cluster.Validate(wait.change);
  if (wait.refusal != Error::kOk) {
    effect->node_id = raft::kNoMember;
  }
  wait.effect = *effect;
  p_.driver.Configure({*std::move(effect), wait.item.entry.index});
}

bool Applier::FinishConf() {
  if (!p_.driver.ConsumeConfigured()) {
    return false;
  }
  ConfWait wait = *std::move(conf_wait_);
  conf_wait_.reset();
  // Compute the new Raft configuration from the applier's own `conf_state_`, and not from the Raft
  // core's configuration. The core may already have moved on to the configuration of a later
  // snapshot, which the applier has not installed yet.
  const StatusOr<raft::ConfState> state = raft::ChangeConfState(conf_state_, wait.effect);
  const size_t changes_before = batch_.count();
  if (state.ok() && wait.refusal == Error::kOk) {
    ApplyMembership(wait, *state);
  } else if (!state.ok()) {
    // Every member computes the same error. A fatal error would stop them all at this entry.
    MS_LOG(kWarn, "ignoring a configuration change that is invalid for the current configuration")
        .Unsigned("index", wait.item.entry.index.value())
        .Error(Message(state.status()));
  }
  last_ = wait.item.entry.id();
  ++batch_entries_;
  // The state hash takes the changes that this entry has added to the batch so far, so that members
  // with different member lists are found to have diverged.
  hash_.Add(last_, batch_, changes_before);
  if (state.ok() && *state != conf_state_) {
    // The places are stored here, because a change of places counts as refused (see BeginConf())
    // and never reaches ApplyMembership(). If a restart forgot them, this member would count the
    // votes of a directory that has lost its data. That could elect a leader that lacks a committed
    // write.
    if (state->places != conf_state_.places) {
      backend::PutBucketEntry(batch_, kMetaBucket, kPlacesKey, raft::PlacesToJson(state->places));
    }
    conf_state_ = *state;
    conf_state_changed_ = true;
  }
  if (wait.item.waiter) {
    Reply reply;
    // Choose the error for the reply. `state` holds an error if Raft rejected the change. Raft
    // rejects a member removal only if no voter would be left, so that case is reported as
    // kLastVoter.
    const bool removes = wait.change.type == membership::ChangeType::kRemoveNode;
    reply.error = state.ok() ? wait.refusal : removes ? Error::kLastVoter : Error::kInternal;
    if (wait.item.waiter->kind != 0) {
      // Committed entries are matched to waiting requests by request ID. This request is not a
      // configuration change (kind 0), so another member generated the same ID by coincidence. The
      // request may still commit later, so report a timeout, which means "outcome unknown".
      reply.error = Error::kTimeout;
    }
    reply.raft_term = last_.term.value();
    reply.body = MembersResult{wait.change.id, p_.state.cluster.view()};
    pending_replies_.push_back({*std::move(wait.item.waiter), std::move(reply)});
  }
  // The change is published at once, because readers already see the new member list.
  Commit();
  return true;
}

void Applier::ApplyMembership(const ConfWait& wait, const raft::ConfState& state) {
  // The alarms of a removed member stay until they are disarmed, as in etcd. If they ended here,
  // this member would apply the next put, and the etcd members of a mixed cluster would refuse it.
  p_.state.cluster.Apply(wait.change, batch_);
  const std::shared_ptr<const membership::View> view = p_.state.cluster.view();
  const membership::Member* member = view->Find(wait.change.id);
  MS_LOG(kInfo, wait.change.type == membership::ChangeType::kRemoveNode ? "removed member"
                                                                        : "added member")
      .Hex("cluster-id", view->cluster_id.value())
      .Hex("local-member-id", p_.state.self.value())
      .Hex("peer-id", wait.change.id.value())
      .Bool("is-learner", member != nullptr && member->is_learner);
  if (wait.change.type == membership::ChangeType::kRemoveNode && wait.change.id == p_.state.self) {
    // This shuts the member down. It gets no more entries, and would serve ever staler data.
    listener_.OnRemoved();
  }
  // The first call refreshes what the applier derives from the membership, such as the learner flag
  // and the metrics. The second makes the transport connect to new members and drop removed ones.
  OnClusterChanged();
  listener_.OnMembersChanged();
  // A restart reads the voters from here, because the WAL may no longer have this entry.
  backend::PutBucketEntry(batch_, kMetaBucket, kConfStateKey, ConfStateToJson(state));
}

}  // namespace mainstay::member
