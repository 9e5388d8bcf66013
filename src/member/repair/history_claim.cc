#include "member/repair/history_claim.h"

#include "fmt/format.h"

#include "base/common/json.h"
#include "member/datadir/history_file.h"

namespace mainstay::server {
namespace {

constexpr size_t kClaimBytesMax = 2048;
constexpr std::string_view kServiceNames[] = {"unknown", "served", "never"};

template <class T>
bool KnownAndDifferent(const T& a, const T& b) {
  return a != T() && b != T() && a != b;
}

// Compares two members' statements to detect that one of them holds data from another cluster, or
// from before a restore. `suspect` is what the first member says about itself. `witness` is what
// the second member knows about the first. Returns a description of the contradiction, or an empty
// string if there is none.
std::string_view Contradiction(const HistoryClaim& witness, const HistoryClaim& suspect) {
  if (suspect.unused && witness.receiver == Service::kServed) {
    return "one was restored and has not served yet, but the other has seen it serve";
  }
  // Every member publishes its client URLs through Raft before it serves clients. If `suspect` has
  // served but `witness` never saw the URLs, the two members have different Raft logs. Skip this
  // check if both started from the same data (`same_origin`), because `witness` may just be slow to
  // apply the entry with the URLs.
  const bool same_origin = !witness.history.origin.empty() &&
                           witness.history.origin == suspect.history.origin &&
                           witness.history.start == suspect.history.start &&
                           witness.history.start != HistoryStart::kInherited;
  if (suspect.served && witness.receiver == Service::kNever && !same_origin) {
    return "one has served clients, but never in the history of the other";
  }
  if (suspect.served && suspect.revision != 0 &&
      suspect.revision < witness.history.first_revision) {
    return "one is at a lower revision than the history of the other began with";
  }
  return {};
}

}  // namespace

std::string EncodeClaim(const HistoryClaim& claim) {
  return fmt::format(
      R"({{"history":{},"unused":{},"awaits_id":{},"served":{},"receiver":"{}","revision":{},)"
      R"("recovering":{}}})",
      HistoryToJson(claim.history), claim.unused, claim.awaits_id, claim.served,
      kServiceNames[static_cast<size_t>(claim.receiver)], claim.revision, claim.recovering);
}

std::optional<HistoryClaim> DecodeClaim(std::string_view text) {
  if (text.size() > kClaimBytesMax) {
    return std::nullopt;
  }
  const Json json(text);
  HistoryClaim out{.history = {},
                   .unused = json["unused"].Bool(),
                   .awaits_id = json["awaits_id"].Bool(),
                   .served = json["served"].Bool(),
                   .revision = json["revision"].Signed(),
                   .recovering = json["recovering"].Bool()};
  for (const Service service : {Service::kServed, Service::kNever}) {
    if (json["receiver"].String() == kServiceNames[static_cast<size_t>(service)]) {
      out.receiver = service;
    }
  }
  const std::optional<History> history = HistoryFromJson(json["history"]);
  if (!history) {
    return std::nullopt;
  }
  out.history = *history;
  return out;
}

std::string_view HistoryConflict(const HistoryClaim& a, const HistoryClaim& b) {
  if (a.history.id != 0 && b.history.id != 0) {
    return a.history.id == b.history.id ? "" : "their history IDs differ";
  }
  if (KnownAndDifferent(a.history.origin, b.history.origin) ||
      KnownAndDifferent(a.history.first_revision, b.history.first_revision)) {
    return "they began with different data";
  }
  const std::string_view found = Contradiction(a, b);
  return found.empty() ? Contradiction(b, a) : found;
}

std::string DescribeHistory(const History& history) {
  const std::string id =
      history.id == 0 ? "no history ID yet" : fmt::format("history {:016x}", history.id);
  if (history.start == HistoryStart::kInherited) {
    return id + ", and its cluster began under etcd or an older Mainstay";
  }
  return fmt::format("{}, {} from {}", id, NameOf(history.start),
                     history.origin.empty() ? "a snapshot" : history.origin);
}

}  // namespace mainstay::server
