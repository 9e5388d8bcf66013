#include "cmd/main/backup_source.h"

#include <algorithm>
#include <future>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "fmt/format.h"

#include "api/rpc/errors.h"
#include "base/common/text.h"

namespace mainstay::main {
namespace {

class ServerAsSource : public backup::MemberSource {
 public:
  explicit ServerAsSource(server::Server& server) : server_(server) {}

  Condition condition() const override {
    const server::HealthInfo health = server_.GetHealth();
    const auto is_corrupt = [](const server::AlarmMember& alarm) {
      return alarm.type == server::AlarmType::kCorrupt;
    };
    return {.healthy = !health.fatal && !health.store_faulty && !health.log_incomplete,
            .disk_stalled = health.disk_stalled,
            .leads_others = health.is_leader && server_.Members()->members.size() > 1,
            .corrupt_alarm = std::any_of(health.alarms.begin(), health.alarms.end(), is_corrupt)};
  }

  History history() const override { return server_.history(); }

  std::string member_names() const override {
    const std::shared_ptr<const membership::View> cluster = server_.Members();
    std::vector<std::string> names;
    for (const auto& [id, member] : cluster->members) {
      names.push_back(member.name);
    }
    std::erase(names, "");  // A member has no name before its first start.
    std::sort(names.begin(), names.end());
    return Join(names, ",");
  }

  Status CatchUp(const WorkControl& control) override {
    if (server_.ReadBarrierInline()) {
      return absl::OkStatus();
    }
    if (!server_.has_leader()) {
      return Behind(Error::kNoLeader);
    }
    std::promise<Error> promise;
    std::future<Error> result = promise.get_future();
    server_.ReadBarrier(server::Responder::Calling(
        [promise = std::move(promise)](const server::Reply& reply) mutable {
          promise.set_value(reply.error);
        }));
    while (result.wait_for(backup::kControlCheckPeriod) != std::future_status::ready) {
      MS_RETURN_IF_ERROR(control.Check());
    }
    const Error error = result.get();
    return error == Error::kOk ? absl::OkStatus() : Behind(error);
  }

  server::PinnedState Pin() const override { return server_.PinState(); }

  StatusOr<std::vector<raft::Entry>> ReadLog(Index from,
                                             Index to,
                                             size_t bytes_max) const override {
    return server_.ReadLog(from, to, bytes_max);
  }

 private:
  static Status Behind(Error error) {
    return FailedPrecondition(
        fmt::format("this member may not have the newest state: {}", rpc::ErrorText(error)));
  }

  server::Server& server_;
};

}  // namespace

std::unique_ptr<backup::MemberSource> NewBackupSource(server::Server& server) {
  return std::make_unique<ServerAsSource>(server);
}

}  // namespace mainstay::main
