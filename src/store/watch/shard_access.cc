// The part of Shard that ends watchers whose clients have lost the permission to read their keys.
#include <chrono>
#include <string_view>
#include <vector>

#include "base/common/error_table.h"
#include "store/watch/shard.h"

namespace mainstay::watch {
namespace {

// While there are no new events, a check waits for this long. One check then covers a series of
// changes, and a permission that is revoked and granted again at once cancels nothing.
constexpr std::chrono::milliseconds kRecheckDelay{250};

// Clients know this text from create requests that etcd refuses.
std::string_view DeniedText() {
  static const std::string& text =
      *new std::string(RpcErrorText(EtcdStatus(Error::kPermissionDenied)));
  return text;
}

Error AccessTo(const Stream& stream, const KeyRange& range) {
  constexpr std::string_view kNoEnd("\0", 1);
  return stream.sink->CheckAccess(range.key,
                                  range.kind == KeyRange::Kind::kFromKey ? kNoEnd : range.end);
}

}  // namespace

void Shard::OnAccessChanged() {
  MonoTime none = kNever;
  if (recheck_at_.compare_exchange_strong(none, p_.clock.Now() + kRecheckDelay)) {
    inbox_->Wake();
  }
}

// The RPC layer has checked the request, but the permission may have ended while the request was
// queued.
bool Shard::AdmitRange(Stream& stream, const KeyRange& range) {
  const Error error = AccessTo(stream, range);
  if (error == Error::kPermissionDenied) {
    RefuseCreate(stream, DeniedText());
  } else if (error != Error::kOk) {
    EndStream(stream, error);
  }
  return error == Error::kOk;
}

bool Shard::RecheckAccess(MonoTime now) {
  if (const MonoTime due = recheck_at_.load(); due == kNever || now < due) {
    return false;
  }
  recheck_at_.store(kNever);
  for (const auto& [number, stream] : streams_) {
    RecheckStream(*stream);
  }
  return true;
}

void Shard::RecheckStream(Stream& stream) {
  std::vector<int64_t> denied;
  for (const auto& [id, watcher] : stream.watchers) {
    if (watcher->state == Watcher::State::kCompacted) {
      continue;
    }
    const Error error = AccessTo(stream, watcher->range);
    // A cancel response cannot be sent between the parts of a revision, so the stream ends instead.
    if (error == Error::kPermissionDenied && !stream.credit.reserved()) {
      denied.push_back(id);
    } else if (error != Error::kOk) {
      return EndStream(stream, error);
    }
  }
  for (const int64_t id : denied) {
    RemoveWatcher(*stream.watchers.at(id));
    PostHead(stream, {.header = MakeHeader(seen_),
                      .watch_id = id,
                      .canceled = true,
                      .cancel_reason = DeniedText()});
  }
}

}  // namespace mainstay::watch
