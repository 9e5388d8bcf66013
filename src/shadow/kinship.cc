#include "shadow/kinship.h"

#include <algorithm>
#include <string>

#include "base/common/error_table.h"

namespace mainstay::shadow {
namespace {

// Like CompareWithEtcd(), but reads none of etcd's revisions before `oldest`.
StatusOr<backup::Comparison> CompareFrom(int64_t oldest,
                                         const mvcc::ReadView& copy,
                                         Endpoint& endpoint) {
  constexpr int64_t kEtcdWitnesses = 16;
  backup::StoreReader etcd{.revision = endpoint.observation().position.revision,
                           .compact_revision = oldest};
  if (etcd.compact_revision > etcd.revision) {
    return Unavailable("etcd has compacted while it was compared with the shadow's copy");
  }
  etcd.get = [&endpoint](const std::string& key, int64_t at) -> StatusOr<mvccpb::KeyValue> {
    etcdserverpb::RangeRequest request;
    request.set_key(key);
    request.set_revision(at);
    MS_ASSIGN_OR_RETURN(const etcdserverpb::RangeResponse response, endpoint.ReadRange(request));
    return response.kvs().empty() ? mvccpb::KeyValue() : response.kvs(0);
  };
  // The values are read one by one, because together they could exceed the size of a response.
  etcdserverpb::RangeRequest first;
  first.set_key(std::string(1, '\0'));
  first.set_range_end(first.key());
  first.set_revision(etcd.revision);
  first.set_limit(kEtcdWitnesses);
  first.set_keys_only(true);
  MS_ASSIGN_OR_RETURN(const etcdserverpb::RangeResponse keys, endpoint.ReadRange(first));
  etcd.keys = keys.count();
  backup::Sample theirs{.revision = etcd.revision};
  for (const mvccpb::KeyValue& listed : keys.kvs()) {
    MS_ASSIGN_OR_RETURN(const mvccpb::KeyValue kv, etcd.get(listed.key(), etcd.revision));
    theirs.witnesses.push_back(backup::WitnessOf(kv, etcd.revision));
  }
  MS_ASSIGN_OR_RETURN(const backup::Sample own, backup::Sampler().Take(copy));
  return backup::Compare(own, backup::StoreReaderOf(copy), theirs, etcd);
}

}  // namespace

StatusOr<backup::Comparison> CompareWithEtcd(const mvcc::ReadView& copy, Endpoint& endpoint) {
  MS_ASSIGN_OR_RETURN(const int64_t before, endpoint.ReadCompaction(0));
  StatusOr<backup::Comparison> found = CompareFrom(before, copy, endpoint);
  if (EtcdErrorOf(found.status()) != Error::kCompacted) {
    return found;
  }
  // The comparison reads at etcd's oldest revision, so any compaction ends it. Repeating it could
  // fail until the shadow has a gap. It goes on as if etcd had compacted as far as it can without
  // causing one, or up to its last revision if the gap exists already.
  MS_ASSIGN_OR_RETURN(const int64_t after, endpoint.ReadCompaction(0));
  const int64_t last = endpoint.observation().position.revision;
  const int64_t oldest = after <= copy.revision() ? std::min(copy.revision(), last) : last;
  MS_ASSIGN_OR_RETURN(const backup::Comparison narrow,
                      CompareFrom(std::max(after, oldest), copy, endpoint));
  // The revisions that it has left out may hold the missing proof, and a refusal would last.
  const bool is_conclusive =
      narrow.differs || narrow.is_whole || FitsGap(narrow, /*is_faulty=*/false);
  return is_conclusive ? narrow : found;
}

bool FitsGap(const backup::Comparison& found, bool is_faulty) {
  return (!found.differs || is_faulty) && !found.loses_most_keys &&
         (found.is_unique || found.is_mostly_shared);
}

bool DescendsFromCopy(const backup::Comparison& found, const Observation& seen) {
  const bool is_restored = backup::IsLogTooShort(seen.status_index, seen.position.revision);
  return found.Proves(is_restored) || (found.is_whole && found.matches > 0);
}

}  // namespace mainstay::shadow
