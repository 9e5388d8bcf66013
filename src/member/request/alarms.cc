#include "member/request/alarms.h"

#include "base/common/coding.h"
#include "base/wire/parse.h"
#include "proto/etcdserverpb/rpc.pb.h"
#include "store/backend/backend.h"

namespace mainstay::member {
namespace {

std::string EncodeAlarm(AlarmMember alarm) {
  etcdserverpb::AlarmMember message;
  message.set_memberid(alarm.member.value());
  message.set_alarm(static_cast<etcdserverpb::AlarmType>(alarm.type));
  return message.SerializeAsString();
}

}  // namespace

std::string AlarmName(AlarmType type) {
  const auto number = static_cast<int>(type);
  return etcdserverpb::AlarmType_IsValid(number) ? etcdserverpb::AlarmType_Name(number)
                                                 : std::to_string(number);
}

Buffer EncodeAlarmRequest(AlarmMember alarm, bool active) {
  etcdserverpb::AlarmRequest request;
  request.set_action(active ? etcdserverpb::AlarmRequest::ACTIVATE
                            : etcdserverpb::AlarmRequest::DEACTIVATE);
  request.set_memberid(alarm.member.value());
  request.set_alarm(static_cast<etcdserverpb::AlarmType>(alarm.type));
  return wire::Serialize(request);
}

bool Alarms::Set(AlarmMember alarm, bool active) {
  {
    MutexLock lock(mu_);
    const bool changed = active ? alarms_.insert(alarm).second : alarms_.erase(alarm) > 0;
    if (!changed) {
      return false;
    }
  }
  // Every write asks no_space() and corrupt(), so these counts spare it the lock. They are no
  // flags, because several members can have the same alarm. Other types forbid nothing.
  const int by = active ? 1 : -1;
  if (alarm.type == AlarmType::kNoSpace) {
    no_space_.fetch_add(by);
  } else if (alarm.type == AlarmType::kCorrupt) {
    corrupt_.fetch_add(by);
  }
  Export(alarm, active);
  return true;
}

void Alarms::Export(AlarmMember alarm, bool active) const {
  metrics_
      .AddGauge("etcd_debugging_server_alarms",
                "Alarms for every member in cluster. 1 for 'server_id' server with current ID. 2 "
                "for 'alarm_type' type of this alarm",
                {{"server_id", HexId(alarm.member.value())}, {"alarm_type", AlarmName(alarm.type)}})
      .Set(active ? 1 : 0);
}

void Alarms::Clear() {
  for (const AlarmMember& alarm : Get(AlarmType::kNone)) {
    Set(alarm, /*active=*/false);
  }
}

Status Alarms::Load(std::string_view key) {
  etcdserverpb::AlarmMember message;
  if (!wire::Parse(key, &message)) {
    return DataLoss("a key in the alarm bucket is not a valid AlarmMember");
  }
  const AlarmMember alarm{MemberId(message.memberid()), static_cast<AlarmType>(message.alarm())};
  Set(alarm, /*active=*/true);
  return absl::OkStatus();
}

bool Alarms::Activate(AlarmMember alarm, backend::WriteBatch& batch) {
  // kNone is no alarm, but the wildcard of Get(). etcd's applier ignores its activation too.
  if (alarm.type == AlarmType::kNone || !Set(alarm, /*active=*/true)) {
    return false;
  }
  backend::PutBucketEntry(batch, kAlarmBucket, EncodeAlarm(alarm), "");
  return true;
}

bool Alarms::Deactivate(AlarmMember alarm, backend::WriteBatch& batch) {
  if (!Set(alarm, /*active=*/false)) {
    return false;
  }
  backend::DeleteBucketEntry(batch, kAlarmBucket, EncodeAlarm(alarm));
  return true;
}

std::vector<AlarmMember> Alarms::Get(AlarmType type) const {
  MutexLock lock(mu_);
  std::vector<AlarmMember> out;
  for (const AlarmMember& alarm : alarms_) {
    if (type == AlarmType::kNone || alarm.type == type) {
      out.push_back(alarm);
    }
  }
  return out;
}

bool Alarms::Has(AlarmMember alarm) const {
  MutexLock lock(mu_);
  return alarms_.contains(alarm);
}

}  // namespace mainstay::member
