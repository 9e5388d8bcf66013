#include "api/etcd/lock_queue.h"

#include <memory>
#include <optional>
#include <utility>

#include "fmt/format.h"

#include "api/etcd/hub_stream.h"
#include "api/etcd/internal_client.h"
#include "base/common/coding.h"
#include "base/common/keys.h"
#include "base/wire/parse.h"

namespace mainstay::api {
namespace {

constexpr uint64_t kOwnLeaseTtlSeconds = 60;
constexpr std::chrono::milliseconds kStorePollInterval(200);

// Builds the transaction that deletes a call's key, unless invariant I3 forbids that.
etcdserverpb::TxnRequest Exit(const QueueEntry& position) {
  etcdserverpb::TxnRequest txn;
  etcdserverpb::Compare* const owned = txn.add_compare();
  owned->set_target(etcdserverpb::Compare::MOD);
  owned->set_result(etcdserverpb::Compare::EQUAL);
  owned->set_key(position.key);
  owned->set_mod_revision(position.entered.revision);
  etcdserverpb::RequestOp* erase = txn.add_success();
  if (position.created != position.entered.revision) {
    // An earlier call created the key. It may hold the lock if the queue has no older key.
    etcdserverpb::TxnRequest* const inner = erase->mutable_request_txn();
    etcdserverpb::Compare* const none_older = inner->add_compare();
    none_older->set_target(etcdserverpb::Compare::CREATE);
    none_older->set_result(etcdserverpb::Compare::GREATER);
    none_older->set_key(position.key.substr(0, position.key.rfind('/') + 1));
    none_older->set_range_end(RangeEndOfPrefix(none_older->key()));
    none_older->set_create_revision(position.created - 1);
    erase = inner->add_failure();
  }
  erase->mutable_request_delete_range()->set_key(position.key);
  return txn;
}

// Returns kOk if `caller` may still read the queue under `prefix` and write its own `key` there.
Error MayQueue(const Caller& caller, const std::string& prefix, const std::string& key) {
  const Error error = caller.Check({member::Access::kRead, prefix, RangeEndOfPrefix(prefix)});
  return error != Error::kOk ? error : caller.Check({member::Access::kWrite, key});
}

// Deletes the key with which a call was queuing for a lock or election. It is used when the call
// ends early, because the abandoned key would block later waiters until its lease expires.
void Leave(Loop& loop, member::RequestInfo who, const QueueEntry& position) {
  // The client may have lost its permissions while it waited, so delete the key as root, as the
  // expiry of its lease would.
  if (const member::Authorizer& authorizer = loop.services().server().authorizer();
      authorizer.enabled()) {
    who.username = auth::kRoot;
    who.auth_revision = authorizer.revision();
  }
  ProposeTxn(
      loop, /*call=*/nullptr, who, Exit(position), [key = position.key](member::Reply&& reply) {
        if (reply.error != Error::kOk) {
          MS_LOG(kWarn,
                 "failed to delete the key of an ended call; it stays until its lease expires")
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
              member::RequestInfo who,
              AcquiredFn first)
      : call_(call),
        caller_(call),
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
        call, prefix_,
        [job, prefix = prefix_, position = position_] { job->Run(prefix, position); },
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
    if (const Error error = MayQueue(caller_, prefix_, position_.key); error != Error::kOk) {
      return FinishInner(call, error);
    }
    if (job.key_before.empty()) {
      settled_ = true;
      return first_(call, position_, MakeHeader(*call, job.revision));
    }
    Wait(call, job);
  }

  void Wait(const CallPtr& call, const Job& job) {
    stream_.emplace(call_, caller_, *this);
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
    // the watch was canceled, because a deletion may have been missed or a permission has ended.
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
  const Caller caller_;
  const std::string prefix_;
  const Error lost_;
  const QueueEntry position_;
  const member::RequestInfo who_;
  AcquiredFn first_;
  std::optional<HubStream> stream_;
  // True once the call has acquired the lock, or its key in the lock's queue is gone. If the call
  // ends before that, OnEnd() deletes the key so that it does not block other waiters.
  bool settled_ = false;
};

// Builds the transaction with which a client joins the queue for a lock or election. The
// transaction writes the client's key if it has the create revision `expected.created`, which is 0
// for a missing key. Otherwise it reads the key.
etcdserverpb::TxnRequest Entry(const LockRequest& candidate, const QueueEntry& expected) {
  etcdserverpb::TxnRequest txn;
  RequireCreatedAt(expected.key, expected.created, &txn);
  etcdserverpb::PutRequest* const put = txn.add_success()->mutable_request_put();
  put->set_key(expected.key);
  put->set_lease(candidate.lease.value());
  if (expected.created == 0 || candidate.renew_value) {
    put->set_value(candidate.value);
  } else {
    put->set_ignore_value(true);
  }
  etcdserverpb::RangeRequest* const own = txn.add_failure()->mutable_request_range();
  own->set_key(expected.key);
  own->set_keys_only(true);
  return txn;
}

// Returns the create revision of the key that an Entry() transaction has read, or 0 if the key is
// missing. Returns nullopt if the result cannot be decoded.
std::optional<int64_t> FoundCreated(const mvcc::TxnResult& result) {
  const auto* range = std::get_if<mvcc::RangeResult>(&result.responses.at(0).result);
  mvcc::Record record;
  if (range == nullptr ||
      (!range->kvs.empty() && !mvcc::DecodeRecord(range->kvs.front().view(), &record))) {
    return std::nullopt;
  }
  return record.create_revision;
}

// Writes the call's key and then waits for the call's turn. Taking over the key of an earlier call
// needs a second transaction, so that a delayed call whose client has gone does not take the key
// from its own retry.
void JoinQueue(const CallPtr& call, LockRequest candidate, QueueEntry position, AcquiredFn first) {
  const std::optional<member::RequestInfo> client = InnerClient(call);
  if (!client.has_value()) {
    return;
  }
  const etcdserverpb::TxnRequest entry = Entry(candidate, position);
  auto then = [call, who = *client, position = std::move(position),
               candidate = std::move(candidate),
               first = std::move(first)](member::Reply&& reply) mutable {
    if (reply.error != Error::kOk) {
      return FinishInner(call, reply.error);
    }
    if (const auto& result = std::get<mvcc::TxnResult>(reply.body); !result.succeeded) {
      const std::optional<int64_t> created = FoundCreated(result);
      if (!created.has_value()) {
        FinishInternalError(call, DataLoss("a record does not decode"));
      } else if (!call->ended()) {
        position.created = *created;
        JoinQueue(call, std::move(candidate), std::move(position), std::move(first));
      }
      return;
    }
    position.created = position.created != 0 ? position.created : reply.revision;
    position.entered = MakeHeader(*call, reply);
    if (call->ended()) {
      return Leave(call->loop(), who, position);
    }
    auto handler = std::make_unique<TurnHandler>(*call, std::move(candidate), std::move(position),
                                                 who, std::move(first));
    TurnHandler& waiting = *handler;
    call->set_handler(std::move(handler));
    // This member has applied the transaction, so a local read without ReadIndex sees the key.
    waiting.CheckPosition(ServerOf(*call).View());
  };
  ProposeTxn(call->loop(), call.get(), *client, entry, std::move(then));
}

}  // namespace

void WithLease(const CallPtr& call, LeaseId lease, LeaseFn then) {
  if (lease != LeaseId(0)) {
    return then(lease);
  }
  etcdserverpb::LeaseGrantRequest grant;
  grant.set_ttl(kOwnLeaseTtlSeconds);
  const member::Operation operation{.access = member::Access::kAuthenticated};
  if (const Error error = CheckPermission(*call, {&operation, 1}); error != Error::kOk) {
    return FinishInner(call, error);
  }
  const std::optional<member::RequestInfo> who = InnerClient(call);
  if (!who.has_value()) {
    return;
  }
  ProposeInner(call->loop(), call.get(), *who, member::RequestKind::kLeaseGrant,
               wire::Serialize(grant),
               [call, then = std::move(then)](member::Reply&& reply) mutable {
                 if (reply.error != Error::kOk) {
                   FinishInner(call, reply.error);
                 } else if (!call->ended()) {
                   const LeaseId id = std::get<member::LeaseGrantResult>(reply.body).id;
                   NoteLeaseUse(*call, id);
                   then(id);
                 }
               });
}

void AcquireInOrder(const CallPtr& call, LockRequest candidate, AcquiredFn first) {
  QueueEntry position;
  position.key = fmt::format("{}/{:x}", candidate.queue, candidate.lease.value());
  // Require read permission for all keys of the lock's queue, not only for the client's own key.
  // The reason is that acquiring the lock reveals whether an older key exists in the queue.
  if (const Error error = CheckQueuePermission(*call, candidate.queue + "/"); error != Error::kOk) {
    return FinishInner(call, error);
  }
  JoinQueue(call, std::move(candidate), std::move(position), std::move(first));
}

}  // namespace mainstay::api
