#include "api/rpc/lock_queue.h"

#include <memory>
#include <optional>
#include <utility>

#include "fmt/format.h"

#include "api/rpc/hub_stream.h"
#include "api/rpc/internal_client.h"
#include "base/common/coding.h"
#include "base/wire/parse.h"

namespace mainstay::rpc {
namespace {

constexpr uint64_t kOwnLeaseTtlSeconds = 60;
constexpr std::chrono::milliseconds kStorePollInterval(200);

// Deletes the key with which a call was queuing for a lock or election. It is used when the call
// ends early, because the abandoned key would block later waiters until its lease expires.
void Leave(Loop& loop, server::RequestInfo who, const QueueEntry& position) {
  // Users or roles may have changed while the client waited for the lock. A write with the client's
  // old auth revision would then be rejected, so use the current auth revision for the deletion.
  if (who.auth_revision != 0) {
    who.auth_revision = loop.services().server().authorizer().revision();
  }
  etcdserverpb::TxnRequest txn;
  RequireCreatedAt(position.key, position.created, &txn);
  txn.add_success()->mutable_request_delete_range()->set_key(position.key);
  ProposeTxn(loop, who, txn, [key = position.key](server::Reply&& reply) {
    if (reply.error != Error::kOk) {
      MS_LOG(kWarn, "failed to delete the key of an ended call; it stays until its lease expires")
          .Str("key", key)
          .Error(ErrorText(reply.error));
    }
  });
}

// Waits until the call acquires a lock or wins an election. Each contender has created a key under
// the name of the lock or election, and the contender with the oldest key wins.
class TurnHandler : public StreamHandler, public HubListener {
 public:
  TurnHandler(Call& call,
              LockRequest candidate,
              QueueEntry position,
              server::RequestInfo who,
              AcquiredFn first)
      : call_(call),
        prefix_(candidate.queue + "/"),
        lost_(candidate.lost),
        position_(std::move(position)),
        who_(std::move(who)),
        first_(std::move(first)) {}

  void OnMessage(Buffer) override {}
  void OnEnd() override {
    stream_.reset();
    if (!settled_) {
      Leave(call_.loop(), who_, position_);
    }
  }

  void CheckPosition(mvcc::ReadView view) {
    auto job = std::make_shared<Job>();
    job->revision = view.revision();
    job->held = view.Hold(job->revision);
    const CallPtr call = call_.shared_from_this();
    InPoolInner(
        call, [job, prefix = prefix_, position = position_] { job->Run(prefix, position); },
        [this, call, job] { Decide(call, *job); });
  }

 private:
  struct Job {
    mvcc::HeldView held;
    int64_t revision = 0;
    // Run() sets the following fields.
    Status status;
    bool key_exists = false;  // True if the call's own key still exists.
    // The key of the contender just ahead of this call in the lock's queue. It is empty if this
    // call is first, and therefore holds the lock.
    std::string key_before;

    void Run(const std::string& prefix, const QueueEntry& position) {
      status = Read(prefix, position);
    }

   private:
    Status Read(const std::string& prefix, const QueueEntry& position) {
      MS_ASSIGN_OR_RETURN(const mvcc::ReadView view, std::exchange(held, {}).Resume());
      mvcc::RangeRequest own;
      own.key = position.key;
      own.keys_only = true;
      MS_ASSIGN_OR_RETURN(ErrorOr<mvcc::RangeResult> found, view.Range(own));
      mvcc::Record record;
      key_exists = found.ok() && !found->kvs.empty() &&
                   mvcc::DecodeRecord(found->kvs.front().view(), &record) &&
                   record.create_revision == position.created;
      MS_ASSIGN_OR_RETURN(const Buffer before, FindByCreation(view, prefix, position.created));
      if (!before.empty()) {
        if (!mvcc::DecodeRecord(before.view(), &record)) {
          return DataLoss("a record does not decode");
        }
        key_before = record.key;
      }
      return absl::OkStatus();
    }
  };

  void Decide(const CallPtr& call, const Job& job) {
    if (!job.status.ok()) {
      return FinishFailedRead(call, job.status, Error::kTimeout);
    }
    if (!job.key_exists) {
      settled_ = true;
      return FinishInner(call, lost_);
    }
    if (job.key_before.empty()) {
      settled_ = true;
      return first_(call, position_, MakeHeader(*call, job.revision));
    }
    Wait(call, job);
  }

  void Wait(const CallPtr& call, const Job& job) {
    stream_.emplace(call_, *this);
    bool taken = stream_->open();
    for (const std::string& key : {job.key_before, position_.key}) {
      watch::CreateRequest deletion;
      deletion.key = key;
      deletion.start_revision = job.revision + 1;
      deletion.no_put = true;
      taken = taken && stream_->Create(std::move(deletion));
    }
    if (!taken) {
      FinishInner(call, Error::kTooManyRequests);
    }
  }

  void OnHubMessage(BufferChain body) override {
    stream_->DrainedAll();
    const Buffer bytes = body.Flatten();
    etcdserverpb::WatchResponse response;
    MS_CHECK(response.ParseFromArray(bytes.data(), static_cast<int>(bytes.size())));
    if (response.events().empty() && !response.canceled()) {
      return;
    }
    // A key in the lock's queue was deleted, so check whether this call is now first. Also check if
    // a compaction canceled the watch, because a deletion may have been missed.
    const int64_t revision =
        response.events().empty() ? 0 : response.events().rbegin()->kv().mod_revision();
    Recheck(revision);
  }
  void OnHubFailed(Error error) override {
    if (error == Error::kStoreFault) {
      return Recheck(0);
    }
    FinishInner(call_.shared_from_this(), error);
  }
  // Checks again whether the call has acquired the lock, by reading the store at `revision` or
  // later. While this member's store is damaged, the method waits and retries instead of failing
  // the call. A failed call could not delete its lock key through a damaged member, so the key
  // would block all other waiters.
  void Recheck(int64_t revision) {
    stream_.reset();
    if (!ServerOf(call_).store_ok()) {
      return call_.After(kStorePollInterval, [this] { Recheck(0); });
    }
    WithFreshView(call_.shared_from_this(), revision,
                  [this](mvcc::ReadView view) { CheckPosition(std::move(view)); });
  }

  Call& call_;
  const std::string prefix_;
  const Error lost_;
  const QueueEntry position_;
  const server::RequestInfo who_;
  AcquiredFn first_;
  std::optional<HubStream> stream_;
  // True once the call has acquired the lock, or its key in the lock's queue is gone. If the call
  // ends before that, OnEnd() deletes the key so that it does not block other waiters.
  bool settled_ = false;
};

// Builds the transaction with which a client joins the queue for a lock or election. The
// transaction creates the client's `key`. If an earlier request with the same lease has created the
// key, the transaction reads it instead, and updates its value if `candidate.renew_value` is set.
etcdserverpb::TxnRequest Entry(const LockRequest& candidate, const std::string& key) {
  etcdserverpb::TxnRequest txn;
  RequireCreatedAt(key, 0, &txn);
  etcdserverpb::PutRequest put;
  put.set_key(key);
  put.set_value(candidate.value);
  put.set_lease(candidate.lease.value());
  *txn.add_success()->mutable_request_put() = put;
  etcdserverpb::RangeRequest* own = txn.add_failure()->mutable_request_range();
  own->set_key(key);
  own->set_keys_only(true);
  if (candidate.renew_value) {
    etcdserverpb::TxnRequest* renew = txn.add_failure()->mutable_request_txn();
    etcdserverpb::Compare* compare = renew->add_compare();
    compare->set_target(etcdserverpb::Compare::VALUE);
    compare->set_result(etcdserverpb::Compare::NOT_EQUAL);
    compare->set_key(key);
    compare->set_value(candidate.value);
    *renew->add_success()->mutable_request_put() = std::move(put);
  }
  return txn;
}

// Returns the create revision of the client's lock key, which determines its place in the queue.
// `result` comes from an Entry() transaction that found the key already present. Returns nullopt if
// the result cannot be decoded.
std::optional<int64_t> FoundCreated(const mvcc::TxnResult& result) {
  const auto* range = std::get_if<mvcc::RangeResult>(&result.responses.at(0).result);
  mvcc::Record record;
  if (range == nullptr || range->kvs.empty() ||
      !mvcc::DecodeRecord(range->kvs.front().view(), &record)) {
    return std::nullopt;
  }
  return record.create_revision;
}

}  // namespace

void WithLease(const CallPtr& call, LeaseId lease, LeaseFn then) {
  if (lease != LeaseId(0)) {
    return then(lease);
  }
  etcdserverpb::LeaseGrantRequest grant;
  grant.set_ttl(kOwnLeaseTtlSeconds);
  const server::Operation operation{.access = server::Access::kAuthenticated};
  if (const Error error = CheckPermission(*call, {&operation, 1}); error != Error::kOk) {
    return FinishInner(call, error);
  }
  const std::optional<server::RequestInfo> who = InnerClient(call);
  if (!who.has_value()) {
    return;
  }
  ProposeInner(call->loop(), *who, server::RequestKind::kLeaseGrant, wire::Serialize(grant),
               [call, then = std::move(then)](server::Reply&& reply) mutable {
                 if (reply.error != Error::kOk) {
                   FinishInner(call, reply.error);
                 } else if (!call->ended()) {
                   const LeaseId id = std::get<server::LeaseGrantResult>(reply.body).id;
                   NoteLeaseUse(*call, id);
                   then(id);
                 }
               });
}

void AcquireInOrder(const CallPtr& call, LockRequest candidate, AcquiredFn first) {
  QueueEntry position;
  position.key = fmt::format("{}/{:x}", candidate.queue, candidate.lease.value());
  const etcdserverpb::TxnRequest entry = Entry(candidate, position.key);
  const std::optional<server::RequestInfo> client = InnerClient(call);
  if (!client.has_value()) {
    return;
  }
  // Require read permission for all keys of the lock's queue, not only for the client's own key.
  // The reason is that acquiring the lock reveals whether an older key exists in the queue.
  if (const Error error = CheckQueuePermission(*call, candidate.queue + "/"); error != Error::kOk) {
    return FinishInner(call, error);
  }
  const server::RequestInfo& who = *client;
  ProposeTxn(call->loop(), who, entry,
             [call, who, position, candidate = std::move(candidate),
              first = std::move(first)](server::Reply&& reply) mutable {
               if (reply.error != Error::kOk) {
                 return FinishInner(call, reply.error);
               }
               const auto& result = std::get<mvcc::TxnResult>(reply.body);
               const std::optional<int64_t> created =
                   result.succeeded ? reply.revision : FoundCreated(result);
               if (!created.has_value()) {
                 return FinishInternalError(call, DataLoss("a record does not decode"));
               }
               position.created = *created;
               position.entered = MakeHeader(*call, reply);
               if (call->ended()) {
                 // The client has gone, so remove its key from the queue, but only if this call
                 // created the key. A key that already existed may belong to another call with the
                 // same lease.
                 if (result.succeeded) {
                   Leave(call->loop(), who, position);
                 }
                 return;
               }
               auto handler = std::make_unique<TurnHandler>(
                   *call, std::move(candidate), std::move(position), who, std::move(first));
               TurnHandler& waiting = *handler;
               call->set_handler(std::move(handler));
               // Check whether the lock is free, using a local read without ReadIndex. The
               // transaction that wrote the client's key has already been applied on this member,
               // so the read sees that key.
               waiting.CheckPosition(ServerOf(*call).View());
             });
}

}  // namespace mainstay::rpc
