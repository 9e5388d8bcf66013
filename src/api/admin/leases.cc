// Implements the Admin methods LeaseHolders and Locks. Every member has all leases, but only the member
// that served a grant or a renewal knows the client. Both methods therefore first ask all members.
#include <algorithm>
#include <map>
#include <memory>
#include <tuple>
#include <utility>

#include "absl/container/flat_hash_map.h"
#include "fmt/format.h"

#include "api/admin/clients.h"
#include "api/admin/fanout.h"
#include "api/admin/service.h"
#include "member/space/prefix_usage.h"

namespace mainstay::api::admin {
namespace {

// A connection with fewer leases shares its row with the other such connections of its user and host.
// A client that reconnects for every lease thus still appears as one holder.
constexpr int64_t kOwnRowLeasesMin = 10;
// Locks examines this many bytes of keys for each lease, because a session holds few locks.
constexpr size_t kLockKeyBytesPerLeaseMax = 1 << 20;

std::string LeaseIdText(LeaseId id) {
  return fmt::format("{:016x}", id.value());
}

// Maps each lease to the connection that granted or renewed it last, on any member.
class LeaseClients {
 public:
  explicit LeaseClients(MemberParts<LeaseUses> all) : all_(std::move(all)) {}

  // Builds the map. It takes too long for an event loop.
  void Index() {
    for (auto& [member, part] : all_.parts) {
      for (LeaseUses::Entry& entry : *part.mutable_entries()) {
        entry.mutable_client()->set_member(member);
        for (int i = 0; i < std::min(entry.leases_size(), entry.age_millis_size()); ++i) {
          const Use use{&entry.client(), entry.age_millis(i)};
          Use& newest = uses_.try_emplace(entry.leases(i), use).first->second;
          newest = use.age_millis < newest.age_millis ? use : newest;
        }
      }
    }
  }
  // Returns the client of the lease, or null if no member knows it. REQUIRES: Index() has been called.
  const ClientName* Find(LeaseId id) const {
    const auto use = uses_.find(id.value());
    return use != uses_.end() ? use->second.client : nullptr;
  }
  const google::protobuf::RepeatedPtrField<MissingMember>& missing() const { return all_.missing; }

 private:
  struct Use {
    const ClientName* client;
    int64_t age_millis;
  };
  MemberParts<LeaseUses> all_;
  absl::flat_hash_map<int64_t, Use> uses_;
};

// Asks all members for the clients of the leases. Then responds with the result of
// `build(server, LeaseClients)`, a StatusOr<Response>, which runs on the worker pool.
template <class Response, class Build>
void ReplyFromLeases(const CallPtr& call, Build build) {
  AskAllMembers<LeaseUses>(call, LeaseHoldersRequest(), [call, build](MemberParts<LeaseUses> all) {
    const auto response = std::make_shared<StatusOr<Response>>();
    InPool(
        call,
        [response, build, clients = LeaseClients(std::move(all)),
         &server = ServerOf(*call)]() mutable {
          clients.Index();
          *response = build(server, clients);
          if (response->ok()) {
            *(*response)->mutable_missing() = clients.missing();
          }
        },
        [call, response] {
          if (!response->ok()) {
            return FinishInternalError(call, response->status());
          }
          AfterRevocations(call, [call, response] { ReplyWith(call, **response); });
        });
  });
}

void AddLeases(const LeaseHolder& from, LeaseHolder& to) {
  if (to.leases() == 0 || (to.keys() == 0 && from.keys() > 0)) {
    to.set_example_lease(from.example_lease());
    to.set_example_key(from.example_key());
  }
  to.set_leases(to.leases() + from.leases());
  to.set_keys(to.keys() + from.keys());
  to.set_longest_ttl_seconds(std::max(to.longest_ttl_seconds(), from.longest_ttl_seconds()));
}

// Returns the sums of each connection's leases. The leases without a known client have the key null.
std::map<const ClientName*, LeaseHolder> SumByConnection(const member::Server& server,
                                                         const LeaseClients& clients) {
  std::map<const ClientName*, LeaseHolder> sums;
  for (const LeaseId id : server.lessor().Leases()) {
    if (const std::optional<int64_t> ttl_seconds = server.lessor().GrantedTtl(id)) {
      const mvcc::ReadView view = server.View();
      const std::vector<std::string> first = view.KeysOfLease(id, {}, /*bytes_max=*/1);
      LeaseHolder one;
      one.set_keys(view.UsageOfLease(id).keys);
      one.set_longest_ttl_seconds(*ttl_seconds);
      one.set_example_key(first.empty() ? "" : member::PrintablePrefix(first.front()));
      one.set_leases(1);
      one.set_example_lease(LeaseIdText(id));
      AddLeases(one, sums[clients.Find(id)]);
    }
  }
  return sums;
}

LeaseHoldersResponse ListLeaseHolders(const member::Server& server,
                                      const LeaseClients& clients,
                                      int limit) {
  // The key is the host, the user, and the client ID if the connection has its own row.
  std::map<std::tuple<std::string, std::string, std::string>, LeaseHolder> rows;
  LeaseHoldersResponse response;
  for (const auto& [client, sum] : SumByConnection(server, clients)) {
    response.set_leases(response.leases() + sum.leases());
    if (client == nullptr) {
      *response.add_holders() = sum;
      continue;
    }
    const std::string host = client->address().substr(0, client->address().rfind(':'));
    LeaseHolder& row =
        rows[{host, client->user(), sum.leases() >= kOwnRowLeasesMin ? client->id() : ""}];
    AddLeases(sum, row);
    row.set_connections(row.connections() + 1);
    *row.mutable_client() = *client;
    if (row.connections() > 1) {
      row.mutable_client()->clear_id();
      row.mutable_client()->clear_member();
      row.mutable_client()->set_address(host);
    }
  }
  for (auto& [key, row] : rows) {
    response.mutable_holders()->Add(std::move(row));
  }
  response.set_total(response.holders_size());
  KeepFirst(*response.mutable_holders(), limit,
            [](const auto& a, const auto& b) { return a.leases() > b.leases(); });
  return response;
}

// A key of the form NAME/LEASE that is attached to that lease. The Lock and Election services and etcd's
// client libraries all create one such key for each contender.
struct LockKey {
  std::string key;
  LeaseId lease;
  int64_t ttl_seconds;
};
using LockQueues = std::map<std::string, std::vector<LockKey>>;

// Returns the queues of the first `limit` names that start with `prefix`. Adds the number of all such
// keys to `*total`.
LockQueues FindLockKeys(const member::Server& server,
                        const std::string& prefix,
                        size_t limit,
                        int64_t* total) {
  LockQueues queues;
  for (const LeaseId id : server.lessor().Leases()) {
    const std::string suffix = fmt::format("/{:x}", id.value());
    const int64_t ttl_seconds = server.lessor().GrantedTtl(id).value_or(0);
    for (const std::string& key : server.View().KeysOfLease(id, prefix, kLockKeyBytesPerLeaseMax)) {
      if (key.starts_with(prefix) && key.ends_with(suffix)) {
        ++*total;
        queues[key.substr(0, key.size() - suffix.size())].push_back({key, id, ttl_seconds});
      }
    }
    while (queues.size() > limit) {
      queues.erase(std::prev(queues.end()));
    }
  }
  return queues;
}

StatusOr<LocksResponse> ListLocks(const member::Server& server,
                                  const LeaseClients& clients,
                                  const LocksRequest& asked) {
  const int limit = RowLimit(asked.limit());
  int64_t total = 0;
  const LockQueues queues =
      FindLockKeys(server, asked.prefix(), static_cast<size_t>(limit), &total);
  const mvcc::ReadView view = server.View();
  LocksResponse response;
  for (auto queue = queues.begin(); queue != queues.end() && response.entries_size() < limit;
       ++queue) {
    std::multimap<int64_t, const LockKey*> by_revision;
    for (const LockKey& contender : queue->second) {
      MS_ASSIGN_OR_RETURN(const Buffer encoded, view.Get(contender.key, view.revision()));
      if (mvccpb::KeyValue kv; !encoded.empty() && wire::Parse(encoded.view(), &kv)) {
        by_revision.emplace(kv.create_revision(), &contender);
      } else {
        --total;  // The key has been deleted meanwhile.
      }
    }
    int64_t position = 0;
    for (const auto& [revision, contender] : by_revision) {
      if (response.entries_size() == limit) {
        break;
      }
      LockEntry& entry = *response.add_entries();
      entry.set_name(member::PrintablePrefix(queue->first));
      entry.set_position(position++);
      entry.set_lease(LeaseIdText(contender->lease));
      entry.set_ttl_seconds(contender->ttl_seconds);
      entry.set_create_revision(revision);
      if (const ClientName* const client = clients.Find(contender->lease)) {
        *entry.mutable_client() = *client;
      }
    }
  }
  response.set_total(total);
  return response;
}

void LeaseUsesPart(Service& admin, const LeaseHoldersRequest&, PartDone done) {
  const auto list = [&admin]() -> StatusOr<std::string> {
    const auto uses = admin.services().clients().LeaseUses();
    const MonoTime now = admin.clock().Now();
    LeaseUses part;
    // A proxy can serve several users on one connection, so the user is part of the key.
    std::map<std::pair<uint32_t, std::string_view>, LeaseUses::Entry*> entries;
    for (const auto& [lease, use] : uses) {
      LeaseUses::Entry*& entry = entries[{use.client_id, use.user.view()}];
      if (entry == nullptr) {
        entry = part.add_entries();
        *entry->mutable_client() = NameOfClient(use.client_id, use.address.view(), use.user.view());
      }
      entry->add_leases(lease);
      entry->add_age_millis((now - use.time) / std::chrono::milliseconds(1));
    }
    return part.SerializeAsString();
  };
  RunPartInPool(admin.services(), list, std::move(done));
}

void LeaseHolders(const CallPtr& call, const LeaseHoldersRequest& asked) {
  ReplyFromLeases<LeaseHoldersResponse>(
      call,
      [limit = RowLimit(asked.limit())](const member::Server& server, const LeaseClients& clients) {
        return ListLeaseHolders(server, clients, limit);
      });
}

void Locks(const CallPtr& call, const LocksRequest& asked) {
  ReplyFromLeases<LocksResponse>(
      call, [asked](const member::Server& server, const LeaseClients& clients) {
        return ListLocks(server, clients, asked);
      });
}

}  // namespace

void AddLeaseMethods(Service& admin) {
  admin.Add("LeaseHolders", When::kReady, LeaseHolders, LeaseUsesPart);
  admin.Add("Locks", When::kReady, Locks, LeaseUsesPart);
}

}  // namespace mainstay::api::admin
