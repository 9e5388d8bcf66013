#include "backup/format/lease_store.h"

#include <algorithm>
#include <cstdint>
#include <optional>
#include <ranges>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/json_writer.h"
#include "base/common/log.h"
#include "base/common/sha256.h"
#include "base/common/text.h"

namespace mainstay::backup {
namespace {

// Records are grouped in directories of this size, which is one page of an S3 listing.
constexpr uint64_t kRecordsPerGroup = 1000;
constexpr uint64_t kRecordGroupsMax = 1'000'000'000;
// The writer tries duty.json again once per this many records, in case the target allows that now.
constexpr uint64_t kRecordsPerRetry = 100;
// RemoveOldRecords() keeps this many records, so that a reader still finds the one that it listed.
constexpr uint64_t kRecordsKept = 10;

std::string PlainLeaseName(const Archive& archive) {
  return archive.directory() + "duty.json";
}

std::string RecordsPath(const Archive& archive) {
  return archive.directory() + "lease/";
}

std::string GroupName(uint64_t group) {
  return fmt::format("{:09}", group);
}

std::string GroupPath(const Archive& archive, uint64_t group) {
  return RecordsPath(archive) + GroupName(group) + "/";
}

std::string NameInGroup(uint64_t number) {
  return fmt::format("{:03}.json", number % kRecordsPerGroup);
}

std::string RecordName(const Archive& archive, uint64_t number) {
  return GroupPath(archive, number / kRecordsPerGroup) + NameInGroup(number);
}

// Returns the numbers of the directories that hold records, in ascending order.
StatusOr<std::vector<uint64_t>> ListGroups(Archive& archive) {
  MS_ASSIGN_OR_RETURN(const std::vector<std::string> names,
                      archive.target().List(RecordsPath(archive), ""));
  std::vector<uint64_t> out;
  for (const std::string& name : names) {
    const uint64_t group = ToInteger<uint64_t>(name).value_or(0);
    if (name == GroupName(group) && group < kRecordGroupsMax) {
      out.push_back(group);
    }
  }
  return out;
}

// Returns the numbers of the records in `group` whose names sort after `after`, in ascending order.
StatusOr<std::vector<uint64_t>> ListRecords(Archive& archive,
                                            uint64_t group,
                                            const std::string& after) {
  MS_ASSIGN_OR_RETURN(const std::vector<std::string> names,
                      archive.target().List(GroupPath(archive, group), after));
  std::vector<uint64_t> out;
  for (const std::string& name : names) {
    const uint64_t offset = ToInteger<uint64_t>(name.substr(0, 3)).value_or(0);
    if (name == NameInGroup(offset)) {
      out.push_back(group * kRecordsPerGroup + offset);
    }
  }
  return out;
}

// Returns false only if `record` proves that `plain`, the content of duty.json, was written after
// it. A record that fails verification proves nothing. It counts as the lease, so that its reader
// reports the damage instead of trusting a duty.json that may be long outdated.
bool Supersedes(const FrameCodec& codec, const StoredLease& record, std::string_view plain) {
  const StatusOr<Json> content = codec.Verify(record.name, record.document);
  return !content.ok() || plain.empty() ||
         (*content)["supersedes"].String() == Hex(Sha256Of(plain));
}

}  // namespace

StatusOr<StoredLease> LeaseStore::Read() {
  const std::optional<std::string> previous = std::exchange(plain_, std::nullopt);
  const std::string name = PlainLeaseName(archive_);
  const StatusOr<std::string> plain = archive_.target().Get(name, 0, kDocumentBytesMax);
  MS_RETURN_IF_ERROR(absl::IsNotFound(plain.status()) ? absl::OkStatus() : plain.status());
  current_ = plain.value_or("");
  in_records_ = false;
  // Look for records only if duty.json is not being renewed. An ordinary target then needs no
  // listing while a member holds the lease.
  if (current_.empty() || previous.value_or(current_) == current_) {
    StatusOr<StoredLease> record = ReadNewestRecord();
    MS_RETURN_IF_ERROR(absl::IsNotFound(record.status()) ? absl::OkStatus() : record.status());
    if (record.ok() && Supersedes(archive_.codec(), *record, current_)) {
      in_records_ = true;
      plain_ = std::exchange(current_, record->document);
      return record;
    }
  }
  plain_ = current_;
  MS_RETURN_IF_ERROR(plain.status());
  return StoredLease{name, current_};
}

StatusOr<StoredLease> LeaseStore::ReadNewestRecord() {
  // The record may have been deleted since it was seen. A second attempt starts from scratch.
  for (int attempt = 1;; ++attempt) {
    MS_RETURN_IF_ERROR(FindNewestRecord());
    if (!newest_) {
      return NotFound("there is no lease record");
    }
    const std::string name = RecordName(archive_, *newest_);
    StatusOr<std::string> document = archive_.target().Get(name, 0, kDocumentBytesMax);
    if (document.ok()) {
      return StoredLease{name, *std::move(document)};
    }
    if (!absl::IsNotFound(document.status())) {
      return document.status();
    }
    newest_.reset();
    if (attempt == 2) {
      return Unavailable(name + " is listed, but does not exist");
    }
  }
}

Status LeaseStore::FindNewestRecord() {
  if (newest_) {
    MS_ASSIGN_OR_RETURN(const std::vector<uint64_t> later,
                        ListRecords(archive_, *newest_ / kRecordsPerGroup, NameInGroup(*newest_)));
    newest_ = later.empty() ? *newest_ : later.back();
    if ((*newest_ + 1) % kRecordsPerGroup != 0) {
      return absl::OkStatus();  // The numbers are consecutive, so no later group exists.
    }
  }
  MS_ASSIGN_OR_RETURN(const std::vector<uint64_t> groups, ListGroups(archive_));
  for (const uint64_t group : std::views::reverse(groups)) {
    MS_ASSIGN_OR_RETURN(const std::vector<uint64_t> records, ListRecords(archive_, group, ""));
    if (!records.empty()) {
      newest_ = std::max(newest_.value_or(0), records.back());
      break;
    }
  }
  return absl::OkStatus();
}

Status LeaseStore::Write(std::string_view json, std::string* written) {
  if (in_records_ && (newest_.value_or(0) + 1) % kRecordsPerRetry != 0) {
    return WriteRecord(json, written);
  }
  const std::string name = PlainLeaseName(archive_);
  *written = archive_.codec().Sign(name, json);
  Status refusal = archive_.target().Put(name, *written);
  if (!IsRefused(refusal)) {
    return refusal;
  }
  // Read the lease again, this time with the records. If it has changed, another member was faster,
  // or only the repetition of a successful write was refused.
  const std::string before = current_;
  plain_.reset();
  const Status status = Read().status();
  if (!status.ok()) {
    return absl::IsNotFound(status) ? refusal : status;
  }
  if (current_ != before) {
    return absl::OkStatus();
  }
  MS_RETURN_IF_ERROR(WriteRecord(json, written));
  if (!std::exchange(announced_, true)) {
    MS_LOG(kInfo, "the backup target is immutable; each renewal of the backup lease adds an object")
        .Str("reason", Message(refusal));
  }
  return absl::OkStatus();
}

Status LeaseStore::WriteRecord(std::string_view json, std::string* written) {
  MS_CHECK(plain_.has_value());
  const uint64_t number = newest_ ? *newest_ + 1 : 0;
  if (number == kRecordGroupsMax * kRecordsPerGroup) {
    return FailedPrecondition(fmt::format(
        "the foreign object {} blocks the backup lease and must be deleted; if it is locked, "
        "restart the members with another --backup-to",
        RecordName(archive_, number - 1)));
  }
  const std::string name = RecordName(archive_, number);
  *written = archive_.codec().Sign(name, JsonObject(JsonEscapes::kMarshal)
                                             .AddFieldsOf(json)
                                             .Add("supersedes", Hex(Sha256Of(*plain_)))
                                             .Finish());
  MS_RETURN_IF_ERROR(archive_.AcceptExisting(name, archive_.target().Put(name, *written)));
  newest_ = number;
  return absl::OkStatus();
}

Status LeaseStore::RemoveOldRecords() {
  MS_ASSIGN_OR_RETURN(const std::vector<uint64_t> groups, ListGroups(archive_));
  if (groups.empty()) {
    return absl::OkStatus();
  }
  plain_.reset();
  if (const Status status = Read().status(); !status.ok() || !newest_) {
    return absl::IsNotFound(status) ? absl::OkStatus() : status;
  }
  // Once duty.json is the lease again, all records go. If duty.json were lost later, a leftover
  // record would pass for the lease, and a restore would trust its outdated position.
  const uint64_t count = *newest_ + 1;
  const uint64_t end = in_records_ ? count - std::min(count, kRecordsKept) : count;
  for (const uint64_t group : groups) {
    MS_ASSIGN_OR_RETURN(const std::vector<uint64_t> records, ListRecords(archive_, group, ""));
    for (const uint64_t number : records) {
      if (number >= end) {
        return absl::OkStatus();
      }
      if (Status status = archive_.target().Remove(RecordName(archive_, number)); !status.ok()) {
        return IsProtected(archive_, status) ? absl::OkStatus() : status;
      }
    }
  }
  return absl::OkStatus();
}

bool IsProtected(Archive& archive, const Status& status) {
  if (objstore::IsImmutable(status) || !IsRefused(status)) {
    return objstore::IsImmutable(status);
  }
  // If the read fails, the caller reports `status` as an ordinary failure.
  const StatusOr<StoredLease> lease = LeaseStore(archive).Read();
  return lease.ok() && lease->name != PlainLeaseName(archive) &&
         archive.codec().Verify(lease->name, lease->document).ok();
}

}  // namespace mainstay::backup
