#include "tests/sim/space_model.h"

#include "proto/mvccpb/kv.pb.h"

namespace mainstay::sim {

SpaceModel::SpaceModel(History& history) : sums_(2) {
  history.OnCommit([this, &history](int64_t revision, const Commit& commit) {
    Sums sums = sums_.back();
    for (const Change& change : commit.changes) {
      const History::Version old = history.Find(change.key, revision - 1);
      const int64_t old_bytes = old.live() ? BytesOf(old) : 0;
      const int64_t bytes = BytesOf({revision, &change});
      sums.written += bytes;
      sums.replaced += old_bytes;
      sums.tombstones += change.tombstone ? bytes : 0;
      sums.shrunk += change.tombstone ? old_bytes : std::max<int64_t>(old_bytes - bytes, 0);
    }
    sums_.push_back(sums);
  });
}

int64_t SpaceModel::BytesOf(const History::Version& version) {
  constexpr int64_t kElementHeaderBytes = 16;
  const int64_t revision_key_bytes = version.live() ? 17 : 18;
  mvccpb::KeyValue kv;
  kv.set_key(version.change->key);
  if (version.live()) {
    kv.set_create_revision(version.change->create);
    kv.set_mod_revision(version.revision);
    kv.set_version(version.change->version);
    kv.set_value(version.change->value);
    kv.set_lease(version.change->lease);
  }
  return kElementHeaderBytes + revision_key_bytes + static_cast<int64_t>(kv.ByteSizeLong());
}

}  // namespace mainstay::sim
