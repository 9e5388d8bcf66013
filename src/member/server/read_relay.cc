#include "member/server/read_relay.h"

#include <algorithm>

#include "base/wire/parse.h"
#include "proto/mainstay/peer.pb.h"

namespace mainstay::member {

void ReadRelay::WantReads(watch::ReadTopic topic) {
  const std::vector<MemberId> etcd = c_.EtcdMembers();
  for (const MemberId peer : c_.Others()) {
    if (std::ranges::find(etcd, peer) != etcd.end()) {
      continue;
    }
    {
      MutexLock lock(mu_);
      if (auto& wanted = outboxes_[peer].wanted; wanted.size() < kItemsPerCallMax) {
        wanted.insert(topic);
      }
    }
    Flush(peer);
  }
}

bool ReadRelay::OnRead(watch::RevisionRead read) {
  bool is_wanted = false;
  std::vector<MemberId> receivers;
  {
    MutexLock lock(mu_);
    for (auto at = wanted_.lower_bound({read.topic, MemberId()});
         at != wanted_.end() && at->first.first == read.topic; ++at) {
      const MemberId peer = at->first.second;
      Wanted& wanted = at->second;
      if (wanted.until <= c_.clock.Now()) {
        continue;
      }
      is_wanted = true;
      if (read.revision > wanted.passed && outboxes_[peer].reads.size() < kItemsPerCallMax) {
        outboxes_[peer].reads[read.topic] = wanted.passed = read.revision;
        receivers.push_back(peer);
      }
    }
  }
  for (const MemberId peer : receivers) {
    Flush(peer);
  }
  return is_wanted;
}

std::optional<std::vector<watch::RevisionRead>> ReadRelay::Receive(MemberId from,
                                                                   std::string_view body) {
  RevisionReads message;
  if (!wire::Parse(body, &message) || !c_.cluster.view()->members.contains(from)) {
    return std::nullopt;
  }
  if (message.wanted_topics_size() > 0) {
    const MonoTime now = c_.clock.Now();
    MutexLock lock(mu_);
    if (now >= next_sweep_) {
      absl::erase_if(wanted_, [now](const auto& entry) { return entry.second.until <= now; });
      next_sweep_ = now + kWantedFor;
    }
    for (const uint32_t topic : message.wanted_topics()) {
      if (wanted_.size() < kWantedMax) {
        wanted_[{topic, from}] = {.until = now + kWantedFor};
      }
    }
  }
  std::vector<watch::RevisionRead> reads;
  for (const RevisionReads::Read& read : message.reads()) {
    reads.push_back({read.topic(), read.revision()});
  }
  return reads;
}

void ReadRelay::Flush(MemberId peer) {
  RevisionReads message;
  {
    MutexLock lock(mu_);
    const auto at = outboxes_.find(peer);
    if (at == outboxes_.end() || at->second.sending) {
      return;
    }
    const Outbox outbox = std::exchange(at->second, {.wanted = {}, .reads = {}, .sending = true});
    if (outbox.wanted.empty() && outbox.reads.empty()) {
      outboxes_.erase(at);
      return;
    }
    message.mutable_wanted_topics()->Add(outbox.wanted.begin(), outbox.wanted.end());
    for (const auto& [topic, revision] : outbox.reads) {
      RevisionReads::Read& read = *message.add_reads();
      read.set_topic(topic);
      read.set_revision(revision);
    }
  }
  c_.peers.SendCall(peer, CallOf(transport::kRevisionReadsRoute, message.SerializeAsString()),
                    c_.options.election_timeout,
                    [this, peer](const StatusOr<transport::CallResponse>& response) {
                      OnResponse(peer, response.ok() && response->status == kHttpOk);
                    });
}

void ReadRelay::OnResponse(MemberId peer, bool ok) {
  {
    MutexLock lock(mu_);
    if (!ok) {
      // Otherwise each read would dial a peer that is down. One that is back asks again.
      absl::erase_if(wanted_, [peer](const auto& entry) { return entry.first.second == peer; });
      outboxes_.erase(peer);
      return;
    }
    outboxes_[peer].sending = false;
  }
  Flush(peer);
}

}  // namespace mainstay::member
