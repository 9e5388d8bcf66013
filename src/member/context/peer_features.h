// PeerFeatures is the record of what the other members support beyond etcd. It polls their
// kFeaturesRoute. Anything that a member without a feature could not read, such as a new field in a
// Raft entry, must wait until OfAll() returns kYes.
//
// Invariants  I1 A member's support is kYes only if that member has said so. Silence and errors
//                change nothing, so a member that is down keeps its last response.
//             I2 A member that has reconnected may run other software now. Its kYes counts as
//                kUnknown until it has responded again.
// Threads     Tick() runs on the timer thread. The other methods are thread-safe.
// Limits      One poll runs at a time.
// Sources     docs/internals/peer-protocol.md.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "base/common/mutex.h"
#include "member/context/context.h"

namespace mainstay::member {

// peer_features.cc lists the names under which the members announce these features.
enum class Feature : uint8_t {
  kSpaceRules,  // The reserve and prefix quotas.
  kQuotaTable,  // Prefix quotas outside the key space.
};

// Returns the body with which this member responds on kFeaturesRoute. `quota_version` is the
// version of its quota table.
std::string OwnFeatures(uint64_t quota_version = 0);
// Return the parts of such a body. A failed response has no features, and version 0.
std::set<Feature> FeaturesIn(const MemberResponse& response);
uint64_t QuotaVersionIn(const MemberResponse& response);

class PeerFeatures {
 public:
  explicit PeerFeatures(const Context& context) : c_(context) {}

  // Starts a poll if one is due.
  void Tick(MonoTime now);
  // Returns whether the other member `id` supports `feature`.
  Support Of(MemberId id, Feature feature) const;
  // Returns the lowest support among the other members, or kYes if there are none.
  Support OfAll(Feature feature) const;
  // Returns the members that are known to lack `feature`, in ascending order.
  std::vector<MemberId> Lacking(Feature feature) const;
  // Returns true if the member `id` is connected, and has not responded since it connected.
  bool AwaitsResponse(MemberId id) const;

 private:
  struct Record {
    std::set<Feature> features;
    MonoTime asked_at;
  };
  Round Poll(MonoTime now);

  const Context& c_;
  mutable Mutex mu_;
  std::map<MemberId, Record> records_ ABSL_GUARDED_BY(mu_);
  MonoTime next_poll_{0};
  Round poll_;
};

}  // namespace mainstay::member
