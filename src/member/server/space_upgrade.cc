#include "member/server/space_upgrade.h"

#include <algorithm>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "base/common/error_table.h"
#include "base/common/log.h"
#include "base/wire/parse.h"
#include "proto/etcdserverpb/rpc.pb.h"

namespace mainstay::server {
namespace {

// How long a connected member gets to say which program it runs. A proxy may block the question.
constexpr std::chrono::seconds kIdentifyTimeout{15};

// Returns a transaction that deletes each of the table's old keys from position `*next` on, unless
// it was written again. Stops at about `bytes_max`, and advances `*next`.
Buffer EncodeOldKeyDeletion(const QuotaTable& table, size_t bytes_max, size_t* next) {
  etcdserverpb::TxnRequest all;
  while (*next < table.old_keys.size() && all.ByteSizeLong() <= bytes_max) {
    const std::string& key = table.old_keys[(*next)++];
    etcdserverpb::TxnRequest& one = *all.add_success()->mutable_request_txn();
    etcdserverpb::Compare& rewritten = *one.add_compare();
    rewritten.set_key(key);
    rewritten.set_target(etcdserverpb::Compare::MOD);
    rewritten.set_result(etcdserverpb::Compare::GREATER);
    rewritten.set_mod_revision(table.old_revision);
    one.add_failure()->mutable_request_delete_range()->set_key(key);
  }
  return wire::Serialize(all);
}

}  // namespace

void SpaceUpgrade::Tick() {
  const auto may_run_old_release = [this](MemberId id) {
    return id != c_.self && c_.cluster.view()->Find(id) != nullptr &&
           features_.Of(id, Feature::kSpaceRules) != Support::kNo &&
           features_.Of(id, Feature::kQuotaTable) != Support::kYes;
  };
  space_.SetHasOldMembers(
      std::ranges::any_of(features_.Lacking(Feature::kQuotaTable), may_run_old_release));
  if (busy_ || !c_.shared.repair.store_ok()) {
    return;
  }
  for (const AlarmMember& alarm : alarms_.Get(kPrivateAlarm)) {
    if (!may_run_old_release(alarm.member)) {
      return proposer_.ProposeOwn(RequestKind::kAlarm, EncodeAlarmRequest(alarm, /*active=*/false),
                                  Term(0), BeginStep([] {}));
    }
  }
  if (const std::shared_ptr<const QuotaTable> table = space_.quota_table()) {
    UpdateQuotaTable(*table);
  }
}

SpaceUpgrade::Readers SpaceUpgrade::ConnectedReaders() const {
  Readers readers{{c_.self, MonoTime(0)}};
  for (const MemberId id : c_.Others()) {
    const MonoTime since = c_.peers.ActiveSince(id);
    if (since != kNever && features_.Of(id, Feature::kQuotaTable) == Support::kYes) {
      readers[id] = since;
    }
  }
  return readers;
}

void SpaceUpgrade::UpdateQuotaTable(const QuotaTable& table) {
  const bool all_read_it = features_.OfAll(Feature::kQuotaTable) == Support::kYes;
  const bool converts = all_read_it && c_.shared.leadership.leads();
  if (table.version == 0) {
    if (converts && !table.quotas.empty()) {
      proposer_.CreateQuotaTable(BeginStep([] {}));
    }
    return;
  }
  // A reader can miss a repetition if it gets a snapshot from another program. The table is
  // therefore also repeated when the last such member has gone, which this entry stands for.
  Readers readers = ConnectedReaders();
  if (all_read_it) {
    readers[raft::kNoMember] = MonoTime(0);
  }
  // A table that was kept across a snapshot is in no log yet, and the sender lacks it.
  if (const uint64_t installs = c_.shared.installs.load();
      std::exchange(installs_, installs) != installs) {
    informed_.clear();
  }
  const auto exists = [this](const std::string& key) { return store_.View().Count({key, {}}) > 0; };
  if (readers != informed_) {
    proposer_.ProposeOwn(kQuotaRequestKind, EncodeQuotaRepetition(table), Term(0),
                         BeginStep([this, readers] { informed_ = readers; }));
  } else if (converts && old_keys_done_ < table.old_keys.size() &&
             std::ranges::any_of(table.old_keys, exists)) {
    size_t next = old_keys_done_;
    Buffer deletion = EncodeOldKeyDeletion(table, c_.options.max_request_bytes / 2, &next);
    proposer_.ProposeOwn(RequestKind::kTxn, std::move(deletion), Term(0), BeginStep([this, next] {
                           old_keys_done_ = next;
                           MS_LOG(kInfo, "the prefix quotas have moved out of the key space");
                         }));
  }
}

Responder SpaceUpgrade::BeginStep(absl::AnyInvocable<void()> on_success) {
  busy_ = true;
  return Responder::Calling([this, next = std::move(on_success)](const Reply& reply) mutable {
    c_.mailbox.Post([this, error = reply.error, then = std::move(next)]() mutable {
      busy_ = false;
      if (error == Error::kOk) {
        then();
      } else if (error != Error::kCanceled && failures_.Allow(c_.clock.Now())) {
        MS_LOG(kWarn, "failed to replicate the prefix quotas or to drop an old alarm; trying again")
            .Error(ErrorText(error));
      }
    });
  });
}

void SpaceUpgrade::HidePrivateAlarms(std::vector<raft::Message>& messages) const {
  const auto may_send = [this](raft::Message& message) {
    for (raft::Entry& entry : message.entries) {
      std::optional<Buffer> disguised = DisguisePrivateAlarm(entry.data.view());
      if (!disguised || entry.is_conf_change()) {
        continue;
      }
      // Release 0.2.0 needs the original, or its state hash would differ.
      const MonoTime since = c_.peers.ActiveSince(message.to);
      if (since == kNever ||
          (features_.AwaitsResponse(message.to) && c_.clock.Now() - since < kIdentifyTimeout)) {
        return false;
      }
      if (features_.Of(message.to, Feature::kSpaceRules) != Support::kYes) {
        entry.data = *std::move(disguised);
      }
    }
    return true;
  };
  for (auto at = messages.begin(); at != messages.end();) {
    const bool has_requests =
        at->type == raft::MessageType::kApp || at->type == raft::MessageType::kProp;
    at = !has_requests || may_send(*at) ? at + 1 : messages.erase(at);
  }
}

}  // namespace mainstay::server
