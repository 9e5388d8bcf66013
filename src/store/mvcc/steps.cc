// Lets one write change any number of keys with a fixed amount of memory. Whenever the batch has grown
// to Options::step_bytes, the store ends a "step": it writes the new versions to the backend, and frees
// the parts of the index that they have replaced.
//
// The batch stays atomic all the same:
//
// - Readers continue at the last published revision, and so skip the newer versions in the index.
// - Watchers get no event before Publish().
// - The backend's applied position does not move, and the entry kUnfinishedKey names the first version
//   of the batch. The rest of the batch deletes that entry. If startup still finds it, startup deletes
//   the versions from there on, and the member applies the same Raft entries again.
#include <utility>

#include "base/common/fault_injection.h"
#include "base/common/log.h"
#include "store/mvcc/store_impl.h"

namespace mainstay::mvcc {
namespace {

constexpr std::string_view kUnfinishedKey = "u";
// What a change needs in the batch, in RocksDB and in copies of index nodes, beside its own bytes.
constexpr size_t kChangeOverheadBytes = 384;

size_t BatchMemory(const backend::WriteBatch& batch) {
  return batch.bytes() + batch.count() * kChangeOverheadBytes;
}

}  // namespace

void Store::Impl::EndStepIfDue(WriteContext& context) {
  MS_PLANT(kWholeBatch, return);
  backend::WriteBatch& batch = context.batch;
  const bool is_due =
      BatchMemory(batch) >= step_began_at + options.step_bytes && !batch.records().empty();
  if (!is_due || !batch.status().ok() || !read_failure.ok()) {
    return;
  }
  backend::WriteBatch versions, rest;
  for (size_t i = 0; i < batch.count(); ++i) {
    const backend::WriteBatch::Change change = batch.at(i);
    if (change.is_delete) {
      rest.Delete(change.key);
    } else {
      (change.key.starts_with(kRevisionEntries) ? versions : rest).Put(change.key, change.value);
    }
  }
  for (const backend::NewRecord& record : batch.records()) {
    versions.AddRecord(record);
  }
  if (batch.last_entry()) {
    rest.set_last_entry(*batch.last_entry());
  }
  if (step_began_at == 0) {
    versions.Put(kUnfinishedKey, std::string(versions.at(0).key));
    rest.Delete(kUnfinishedKey);
  }
  if (const Status written = backend.Write(versions, backend.applied()); !written.ok()) {
    return batch.Invalidate(written);
  }
  batch_records.clear();
  step_began_at = BatchMemory(rest);
  const backend::WriteBatch whole = std::exchange(batch, std::move(rest));
  owner->PublishIndex();
  if (context.on_step) {
    context.on_step(whole);
  }
}

void Store::PublishIndex() {
  Impl& s = *impl_;
  const std::shared_ptr<const PublishedState> visible = s.published.lock();
  const std::shared_ptr<PublishedState> next = s.State();
  next->revision = visible->revision;
  next->compact_revision = visible->compact_revision;
  next->compacting = visible->compacting;
  next->totals = visible->totals;
  next->index_is_newer = true;
  if (next->compact_revision != s.compact_revision) {
    s.gate = next;  // This batch has a compaction, which the readers of `next` do not see.
  }
  MakeCurrent(next);
}

Status Store::Impl::DropUnfinishedBatch() {
  std::string first;
  MS_ASSIGN_OR_RETURN(const bool unfinished, backend.Get(nullptr, kUnfinishedKey, &first));
  if (!unfinished) {
    return absl::OkStatus();
  }
  const std::optional<RevisionEntryId> id = ParseRevisionEntryKey(first);
  if (!id) {
    return DataLoss("store: the mark of an unfinished batch is malformed");
  }
  MS_LOG(kInfo, "discarding the first steps of a large write, which will be applied again")
      .Num("revision", id->revision.main);
  backend::WriteBatch batch;
  const auto entries = backend.NewIterator(nullptr, first, kRevisionEntriesEnd);
  for (; entries->Valid(); entries->Next()) {
    batch.Delete(entries->key());
    if (BatchMemory(batch) >= options.step_bytes) {
      MS_RETURN_IF_ERROR(backend.Write(batch, backend.applied()));
      batch.Clear();
    }
  }
  MS_RETURN_IF_ERROR(entries->status());
  batch.Delete(kUnfinishedKey);
  return backend.Write(batch, backend.applied());
}

}  // namespace mainstay::mvcc
