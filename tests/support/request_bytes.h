// Functions that encode the simple etcd v3 requests, as a member receives them from a client.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "proto/etcdserverpb/rpc.pb.h"

namespace mainstay {

inline std::string PutBytes(std::string_view key, std::string_view value, int64_t lease = 0) {
  etcdserverpb::PutRequest put;
  put.set_key(std::string(key));
  put.set_value(std::string(value));
  put.set_lease(lease);
  return put.SerializeAsString();
}

inline std::string DeleteBytes(std::string_view key, std::string_view end = "") {
  etcdserverpb::DeleteRangeRequest request;
  request.set_key(std::string(key));
  request.set_range_end(std::string(end));
  return request.SerializeAsString();
}

inline std::string CompactBytes(int64_t revision, bool physical = false) {
  etcdserverpb::CompactionRequest request;
  request.set_revision(revision);
  request.set_physical(physical);
  return request.SerializeAsString();
}

inline std::string GrantBytes(int64_t id, int64_t ttl_seconds) {
  etcdserverpb::LeaseGrantRequest request;
  request.set_id(id);
  request.set_ttl(ttl_seconds);
  return request.SerializeAsString();
}

inline std::string RevokeBytes(int64_t id) {
  etcdserverpb::LeaseRevokeRequest request;
  request.set_id(id);
  return request.SerializeAsString();
}

inline std::string AlarmBytes(etcdserverpb::AlarmRequest::AlarmAction action,
                              uint64_t member,
                              etcdserverpb::AlarmType type) {
  etcdserverpb::AlarmRequest request;
  request.set_action(action);
  request.set_memberid(member);
  request.set_alarm(type);
  return request.SerializeAsString();
}

}  // namespace mainstay
