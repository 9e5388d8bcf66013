#include "api/etcd/election.h"

#include <algorithm>
#include <optional>
#include <string>
#include <tuple>
#include <utility>

#include "api/etcd/hub_stream.h"
#include "api/etcd/internal_client.h"
#include "api/etcd/lock_queue.h"
#include "api/rpc/protobuf.h"
#include "api/rpc/service_builder.h"
#include "base/common/keys.h"
#include "proto/v3electionpb/v3election.pb.h"

namespace mainstay::api::election {
namespace {

// Proposes the transaction of a Proclaim or Resign request, and sends a response that contains only
// a header. `txn` must check in a comparison that the election leader's key still exists. If the
// key is gone, the call fails with `lost`, or succeeds if `lost` is kOk.
template <class Response>
void RunAsLeader(const CallPtr& call, const etcdserverpb::TxnRequest& txn, Error lost) {
  const std::optional<member::RequestInfo> who = InnerClient(call);
  if (!who.has_value()) {
    return;
  }
  ProposeTxn(call->loop(), call.get(), *who, txn, [call, lost](member::Reply&& reply) {
    if (reply.error != Error::kOk) {
      return FinishInner(call, reply.error);
    }
    if (lost != Error::kOk && !std::get<mvcc::TxnResult>(reply.body).succeeded) {
      return FinishInner(call, lost);
    }
    Response response;
    FillHeader(response.mutable_header(), MakeHeader(*call, reply));
    ReplyWith(call, response);
  });
}

struct LeaderLookup {
  mvcc::HeldView held;
  int64_t revision = 0;
  Status status;
  Buffer record;  // The leader's encoded key-value, or empty if there is no leader.

  void Run(const std::string& prefix) {
    const StatusOr<mvcc::ReadView> view = std::exchange(held, {}).Resume();
    StatusOr<Buffer> found = view.ok() ? FindByCreation(*view, prefix) : view.status();
    status = found.status();
    if (found.ok()) {
      record = *std::move(found);
    }
  }
};

// Finds the election's leader with a linearizable read at `revision` or later, and passes the
// result to `then`. If the read fails, the call ends with the error.
template <class Then>
void FindLeader(const CallPtr& call, const std::string& prefix, int64_t revision, Then then) {
  WithFreshView(call, revision, [call, prefix, then](mvcc::ReadView view) {
    if (const Error error = CheckQueuePermission(*call, prefix); error != Error::kOk) {
      return FinishInner(call, error);
    }
    auto lookup = std::make_shared<LeaderLookup>();
    lookup->revision = view.revision();
    lookup->held = view.Hold(view.revision());
    InPoolInner(
        call, prefix, [lookup, prefix] { lookup->Run(prefix); },
        [call, lookup, then] {
          if (!lookup->status.ok()) {
            return FinishFailedRead(call, lookup->status, Error::kTimeout);
          }
          then(*lookup);
        });
  });
}

class ObserveHandler : public StreamHandler, public HubListener {
 public:
  explicit ObserveHandler(Call& call) : call_(call), caller_(call) {}

  void OnMessage(Buffer message) override {
    v3electionpb::LeaderRequest request;
    if (ParseRequest(call_.shared_from_this(), message, &request) && ReserveCopies(call_)) {
      prefix_ = request.name() + "/";
      Refresh(0);
    }
  }
  void OnWritten(size_t bytes) override {
    unwritten_ -= std::min(bytes, unwritten_);
    AcknowledgeIfWritten();
  }
  void OnEnd() override { stream_.reset(); }

 private:
  void Refresh(int64_t revision) {
    stream_.reset();
    FindLeader(call_.shared_from_this(), prefix_, revision,
               [this](const LeaderLookup& lookup) { Follow(lookup); });
  }

  // Sends the current leader and watches its key. If there is no leader, watches the election's
  // prefix for the first candidate.
  void Follow(const LeaderLookup& lookup) {
    watch::CreateRequest create;
    create.start_revision = lookup.revision + 1;
    leads_ = !lookup.record.empty();
    if (leads_) {
      mvccpb::KeyValue kv;
      MS_CHECK(kv.ParseFromArray(lookup.record.data(), static_cast<int>(lookup.record.size())));
      create.key = kv.key();
      SendLeader(MakeHeader(call_, lookup.revision), kv);
    } else {
      create.key = prefix_;
      create.range_end = RangeEndOfPrefix(prefix_);
      create.no_delete = true;
    }
    if (call_.ended()) {
      return;
    }
    stream_.emplace(call_, caller_, *this);
    if (!stream_->open() || !stream_->Create(std::move(create))) {
      FinishInner(call_.shared_from_this(), Error::kTooManyRequests);
    }
  }

  // Sends `kv` to the client, unless the same revision of it has already been sent.
  void SendLeader(const ResponseHeader& header, const mvccpb::KeyValue& kv) {
    if (std::exchange(last_sent_, kv.mod_revision()) == kv.mod_revision()) {
      return;
    }
    v3electionpb::LeaderResponse response;
    FillHeader(response.mutable_header(), header);
    *response.mutable_kv() = kv;
    BufferChain message(Buffer::Copy(response.SerializeAsString()));
    unwritten_ += message.size();
    call_.Send(std::move(message));
    // Sending has ended the reservation. A failure ends the call, as a failed Send() does.
    std::ignore = ReserveCopies(call_);
  }

  void OnHubMessage(BufferChain body) override {
    const Buffer bytes = body.Flatten();
    etcdserverpb::WatchResponse response;
    MS_CHECK(response.ParseFromArray(bytes.data(), static_cast<int>(bytes.size())));
    for (const mvccpb::Event& event : response.events()) {
      if (!leads_ || event.type() == mvccpb::Event::DELETE) {
        return Refresh(event.kv().mod_revision());
      }
      SendLeader(MakeHeader(call_, response.header().revision()), event.kv());
    }
    // If the watch was canceled, look up the election's leader again. The cancellation means that a
    // compaction removed undelivered events, so we may have missed a change of leader.
    if (response.canceled()) {
      return Refresh(0);
    }
    AcknowledgeIfWritten();
  }
  void OnHubFailed(Error error) override { call_.FinishUnread(InnerStatus(error)); }

  // Acknowledges the received watch events once all responses have been written to the client.
  // watch::Hub stops sending when too many events are unacknowledged. Delaying the acknowledgment
  // thus keeps responses from piling up for a slow client.
  void AcknowledgeIfWritten() {
    if (unwritten_ == 0 && stream_.has_value()) {
      stream_->DrainedAll();
    }
  }

  Call& call_;
  const Caller caller_;
  std::string prefix_;
  std::optional<HubStream> stream_;
  // True if the election has a leader, whose key this handler then watches. Without a leader, the
  // handler watches the election's whole prefix.
  bool leads_ = false;
  int64_t last_sent_ = 0;  // The mod revision of the last key-value that was sent.
  size_t unwritten_ = 0;
};

void Campaign(const CallPtr& call, const v3electionpb::CampaignRequest& campaign) {
  if (!call->loop().stalls().Admit(*call, Awaits::kWrite) || !ReserveCopies(*call)) {
    return;
  }
  WithLease(call, LeaseId(campaign.lease()), [call, campaign](LeaseId lease) {
    AcquireInOrder(
        call,
        {.queue = campaign.name(),
         .lease = lease,
         .value = campaign.value(),
         .renew_value = true,
         // If the candidate's key is deleted while it waits, for example by lease expiry, the
         // campaign fails with this error. etcd does not check for this, and could report a win.
         .lost = Error::kElectionNotLeader},
        [name = campaign.name(), lease](const CallPtr& c, const QueueEntry& position,
                                        const ResponseHeader&) {
          v3electionpb::CampaignResponse response;
          FillHeader(response.mutable_header(), position.entered);
          v3electionpb::LeaderKey* leader = response.mutable_leader();
          leader->set_name(name);
          leader->set_key(position.key);
          leader->set_rev(position.created);
          leader->set_lease(lease.value());
          ReplyWith(c, response);
        });
  });
}

void Proclaim(const CallPtr& call, const v3electionpb::ProclaimRequest& proclaim) {
  if (!call->loop().stalls().Admit(*call, Awaits::kWrite) || !ReserveCopies(*call)) {
    return;
  }
  if (!proclaim.has_leader()) {
    return FinishInner(call, Error::kLeaderNotProvided);
  }
  WithLease(call, LeaseId(proclaim.leader().lease()), [call, proclaim](LeaseId lease) {
    const v3electionpb::LeaderKey& leader = proclaim.leader();
    etcdserverpb::TxnRequest txn;
    RequireCreatedAt(leader.key(), leader.rev(), &txn);
    etcdserverpb::PutRequest* put = txn.add_success()->mutable_request_put();
    put->set_key(leader.key());
    put->set_value(proclaim.value());
    put->set_lease(lease.value());
    RunAsLeader<v3electionpb::ProclaimResponse>(call, txn, Error::kElectionNotLeader);
  });
}

void Resign(const CallPtr& call, const v3electionpb::ResignRequest& resign) {
  if (!call->loop().stalls().Admit(*call, Awaits::kWrite) || !ReserveCopies(*call)) {
    return;
  }
  if (!resign.has_leader()) {
    return FinishInner(call, Error::kLeaderNotProvided);
  }
  etcdserverpb::TxnRequest txn;
  RequireCreatedAt(resign.leader().key(), resign.leader().rev(), &txn);
  txn.add_success()->mutable_request_delete_range()->set_key(resign.leader().key());
  RunAsLeader<v3electionpb::ResignResponse>(call, txn, Error::kOk);
}

void Leader(const CallPtr& call, const v3electionpb::LeaderRequest& query) {
  if (!call->loop().stalls().Admit(*call, Awaits::kBarrier) || !ReserveCopies(*call)) {
    return;
  }
  FindLeader(call, query.name() + "/", 0, [call](const LeaderLookup& lookup) {
    if (lookup.record.empty()) {
      return FinishInner(call, Error::kElectionNoLeader);
    }
    v3electionpb::LeaderResponse response;
    FillHeader(response.mutable_header(), MakeHeader(*call, lookup.revision));
    MS_CHECK(response.mutable_kv()->ParseFromArray(lookup.record.data(),
                                                   static_cast<int>(lookup.record.size())));
    ReplyWith(call, response);
  });
}

std::unique_ptr<StreamHandler> Observe(const CallPtr& call) {
  return std::make_unique<ObserveHandler>(*call);
}

}  // namespace

void Register(MethodRegistry& registry) {
  ServiceBuilder service(registry, "Election", v3electionpb::LeaderKey::descriptor());
  service.Add("Campaign", Campaign,
              {.who = Who::kHandlerDecides,
               .routes = {"/v3/election/campaign"},
               .waits_for_others = true,
               .movable = true});
  service.Add("Proclaim", Proclaim,
              {.who = Who::kHandlerDecides, .routes = {"/v3/election/proclaim"}, .movable = true});
  service.Add("Leader", Leader,
              {.who = Who::kHandlerDecides, .routes = {"/v3/election/leader"}, .movable = true});
  service.Add("Resign", Resign,
              {.who = Who::kHandlerDecides, .routes = {"/v3/election/resign"}, .movable = true});
  service.Add("Observe", Observe,
              {.who = Who::kHandlerDecides, .routes = {"/v3/election/observe"}});
}

}  // namespace mainstay::api::election
