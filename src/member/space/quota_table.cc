#include "member/space/quota_table.h"

#include <algorithm>
#include <utility>

#include "base/common/coding.h"
#include "base/common/field_numbers.h"
#include "base/common/json.h"
#include "base/common/json_writer.h"
#include "base/common/keys.h"
#include "base/common/log.h"
#include "member/space/prefix_usage.h"

namespace mainstay::server {
namespace {

constexpr size_t kOldQuotaBytesMax = 1024;
// The `key` of the Range request. Its `range_end` is the table.
constexpr std::string_view kChangeMark = "mainstay: change quotas";
constexpr std::string_view kRepetitionMark = "mainstay: repeat quotas";

StatusOr<PrefixQuota> QuotaFromJson(std::string pattern, const Json& json) {
  PrefixQuota quota{std::move(pattern), json["bytes"].Signed(), json["keys"].Signed(),
                    json["warn-only"].Bool()};
  if (!json.ok()) {
    return InvalidArgument("the value is not a quota in JSON");
  }
  MS_RETURN_IF_ERROR(CheckQuota(quota));
  return quota;
}

Buffer EncodeQuotaRequest(std::string_view mark, const QuotaTable& table) {
  std::string request;
  AppendBytesField(&request, field::range::kKey, mark);
  AppendBytesField(&request, field::range::kRangeEnd, EncodeQuotaTable(table));
  return Buffer::Copy(request);
}

// Only Mainstay sets `proposer`, and it never proposes a client's Range request.
bool DecodeQuotaRequest(const DecodedEntry& entry, mvcc::RangeRequest* request) {
  return static_cast<RequestKind>(entry.kind) == kQuotaRequestKind && entry.header.proposer != 0 &&
         mvcc::DecodeRange(entry.request, request) &&
         (request->key == kChangeMark || request->key == kRepetitionMark);
}

}  // namespace

std::string EncodeQuotaTable(const QuotaTable& table) {
  JsonWriter json = JsonObject(JsonEscapes::kMinimal);
  json.Add("version", table.version).Key("quotas").BeginArray();
  for (const PrefixQuota& quota : table.quotas) {
    json.BeginObject()
        .Add("pattern", quota.pattern)
        .AddIfSet("bytes", quota.bytes)
        .AddIfSet("keys", quota.keys)
        .AddIfSet("warn-only", quota.warn_only)
        .End();
  }
  return json.End()
      .AddIfSet("old-keys", table.old_keys)
      .AddIfSet("old-revision", table.old_revision)
      .Finish();
}

StatusOr<QuotaTable> DecodeQuotaTable(std::string_view text) {
  const Json json(text);
  QuotaTable table{.version = json["version"].Unsigned(),
                   .old_keys = json["old-keys"].Strings(),
                   .old_revision = json["old-revision"].Signed()};
  for (const Json& item : json["quotas"].Items()) {
    MS_ASSIGN_OR_RETURN(PrefixQuota quota, QuotaFromJson(item["pattern"].String(), item));
    table.quotas.push_back(std::move(quota));
  }
  const auto is_old = [](const std::string& key) { return key.starts_with(kOldQuotaPrefix); };
  if (!json.ok() || table.version == 0 || !std::ranges::all_of(table.old_keys, is_old) ||
      std::max(table.quotas.size(), table.old_keys.size()) > kQuotasMax) {
    return InvalidArgument("the quota table is malformed");
  }
  std::ranges::stable_sort(table.quotas, {}, &PrefixQuota::pattern);
  return table;
}

StatusOr<QuotaTable> ReadOldQuotas(const mvcc::ReadView& view) {
  const std::string end = RangeEndOfPrefix(kOldQuotaPrefix);
  MS_ASSIGN_OR_RETURN(const ErrorOr<mvcc::RangeResult> result,
                      view.Range({.key = kOldQuotaPrefix, .range_end = end, .limit = kQuotasMax}));
  if (result->more) {
    MS_LOG(kWarn, "ignoring some prefix quotas because there are too many; delete their keys")
        .Num("quotas", result->count)
        .Unsigned("limit", kQuotasMax);
  }
  QuotaTable table;
  for (const Buffer& kv : result->kvs) {
    mvcc::Record record;
    if (!mvcc::DecodeRecord(kv.view(), &record)) {
      return DataLoss("a key-value does not decode");
    }
    StatusOr<PrefixQuota> quota =
        QuotaFromJson(std::string(record.key.substr(kOldQuotaPrefix.size())),
                      Json(record.value.substr(0, kOldQuotaBytesMax)));
    if (quota.ok()) {
      table.quotas.push_back(*std::move(quota));
      table.old_keys.emplace_back(record.key);
      table.old_revision = std::max(table.old_revision, record.mod_revision);
    } else {
      MS_LOG(kWarn, "ignoring a malformed prefix quota; delete its key")
          .Str("key", PrintablePrefix(record.key))
          .Error(Message(quota.status()));
    }
  }
  return table;
}

Buffer EncodeQuotaChange(QuotaTable edited) {
  // Version 1 only says that there were no quotas. A member that lacks the cluster's table may
  // create it, so it must be older than every table with content.
  const bool blank = edited.quotas.empty() && edited.old_keys.empty();
  edited.version = std::max<uint64_t>(edited.version + 1, blank ? 1 : 2);
  return EncodeQuotaRequest(kChangeMark, edited);
}

Buffer EncodeQuotaRepetition(const QuotaTable& table) {
  return EncodeQuotaRequest(kRepetitionMark, table);
}

bool IsQuotaRequest(const DecodedEntry& entry) {
  mvcc::RangeRequest request;
  return DecodeQuotaRequest(entry, &request);
}

std::optional<std::string> QuotaTableAfter(const DecodedEntry& entry, std::string_view stored) {
  mvcc::RangeRequest request;
  if (!DecodeQuotaRequest(entry, &request)) {
    return std::nullopt;
  }
  const StatusOr<QuotaTable> next = DecodeQuotaTable(request.range_end);
  const uint64_t current = DecodeQuotaTable(stored).value_or(QuotaTable()).version;
  if (!next.ok() || next->version < current ||
      (next->version == current && request.key == kChangeMark)) {
    return std::nullopt;
  }
  return std::string(request.range_end);
}

}  // namespace mainstay::server
