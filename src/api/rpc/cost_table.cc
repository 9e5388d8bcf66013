#include "api/rpc/cost_table.h"

#include <algorithm>
#include <unordered_map>
#include <utility>

#include "absl/hash/hash.h"

#include "base/common/keys.h"
#include "base/common/status.h"

namespace mainstay::api {
namespace {

// Rough estimates of the CPU time for socket I/O with plaintext gRPC.
constexpr uint64_t kSocketNsPerMessage = 3000;
constexpr uint64_t kSocketNsPerByte = 1;
constexpr int kMinorGroupDivisor = 4;
constexpr uint64_t kUsedEntryBit = uint64_t{1} << 63;

uint64_t CostEntryId(std::string_view method, const CallSubject& subject, std::string_view group) {
  const std::string_view address = subject.address.view();
  return kUsedEntryBit | absl::HashOf(reinterpret_cast<uintptr_t>(method.data()), subject.ranges,
                                      ToAbsl(address.substr(0, address.rfind(':'))),
                                      ToAbsl(subject.user.view()), ToAbsl(group));
}

std::vector<ClientCost> JoinAndSort(const std::vector<ClientCost>& entries) {
  std::vector<ClientCost> out;
  std::unordered_map<uint64_t, size_t> positions;
  for (const ClientCost& entry : entries) {
    const auto [position, is_new] = positions.try_emplace(entry.id, out.size());
    if (is_new) {
      out.push_back(entry);
      continue;
    }
    ClientCost& sum = out[position->second];
    sum.Add(entry.subject, entry.usage, entry.address_lead);
    sum.several_connections = sum.several_connections || entry.several_connections;
    sum.inherited += entry.inherited;
  }
  std::sort(out.begin(), out.end(), [](const ClientCost& a, const ClientCost& b) {
    return ProcessorTime(a.usage) > ProcessorTime(b.usage);
  });
  return out;
}

}  // namespace

std::chrono::nanoseconds ProcessorTime(const CallUsage& usage) {
  return usage.busy +
         std::chrono::nanoseconds((usage.requests + usage.responses) * kSocketNsPerMessage +
                                  (usage.received_bytes + usage.sent_bytes) * kSocketNsPerByte);
}

void ClientCost::Add(const CallSubject& other,
                     const CallUsage& used,
                     std::chrono::nanoseconds votes) {
  usage += used;
  if (other.has_keys) {
    subject.AddKeys(other.prefix.view(), {});
  }
  if (subject.address.view() == other.address.view()) {
    address_lead += votes;
    return;
  }
  several_connections = true;
  if (votes > address_lead) {
    subject.address = other.address;
  }
  address_lead = std::chrono::abs(address_lead - votes);
}

void CostTable::Charge(std::string_view method,
                       const CallSubject& subject,
                       const CallUsage& usage) {
  uint64_t id = CostEntryId(method, subject, KeyGroupOf(subject.prefix.view()));
  ClientCost* entry = Find(id);
  if (entry == nullptr && made_ >= entries_.size() / 2) {
    id = CostEntryId(method, subject, {});
    entry = Find(id);
  }
  if (entry == nullptr) {
    entry = &MakeEntry(id);
    entry->method = method;
    entry->subject = subject;
  }
  entry->Add(subject, usage, ProcessorTime(usage));
}

ClientCost* CostTable::Find(uint64_t id) {
  const size_t first = id % kSets * kWays;
  for (size_t i = first; i < first + kWays; ++i) {
    if (ids_[i] == id) {
      return &entries_[i];
    }
  }
  return nullptr;
}

ClientCost& CostTable::MakeEntry(uint64_t id) {
  const auto weight = [this](size_t i) {
    return entries_[i].inherited + ProcessorTime(entries_[i].usage);
  };
  const size_t first = id % kSets * kWays;
  size_t lightest = first;
  for (size_t i = first + 1; i < first + kWays; ++i) {
    if (weight(i) < weight(lightest)) {
      lightest = i;
    }
  }
  ++made_;
  ids_[lightest] = id;
  return entries_[lightest] = {.id = id, .inherited = weight(lightest)};
}

std::vector<ClientCost> CostTable::Drain() {
  std::vector<ClientCost> out;
  for (size_t i = 0; i < entries_.size(); ++i) {
    if (std::exchange(ids_[i], 0) != 0) {
      out.push_back(std::exchange(entries_[i], {}));
    }
  }
  made_ = 0;
  return out;
}

std::vector<ClientCost> RankCosts(const std::vector<ClientCost>& entries) {
  std::vector<ClientCost> groups = JoinAndSort(entries);
  // Report each connection and method once, by merging entries that differ only in their key
  // prefix. JoinAndSort() merges entries with equal IDs, so give them the ID of the most expensive
  // one. Entries that cost less than a quarter of that one stay separate. A merged entry shows the
  // common prefix of its keys, and a few stray keys would make that prefix uselessly short.
  std::unordered_map<uint64_t, const ClientCost*> heaviest;
  for (ClientCost& entry : groups) {
    const uint64_t connection =
        CostEntryId(entry.method, entry.subject, entry.subject.address.view());
    const ClientCost& first = *heaviest.try_emplace(connection, &entry).first->second;
    if (kMinorGroupDivisor * ProcessorTime(entry.usage) >= ProcessorTime(first.usage)) {
      entry.id = first.id;
    }
  }
  return JoinAndSort(groups);
}

}  // namespace mainstay::api
