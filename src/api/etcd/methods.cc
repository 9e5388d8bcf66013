#include "api/etcd/methods.h"

#include "api/etcd/auth.h"
#include "api/etcd/cluster.h"
#include "api/etcd/election.h"
#include "api/etcd/health.h"
#include "api/etcd/kv.h"
#include "api/etcd/lease.h"
#include "api/etcd/lock.h"
#include "api/etcd/maintenance.h"
#include "api/etcd/watch.h"

namespace mainstay::api {

void RegisterEtcdServices(MethodRegistry& registry) {
  kv::Register(registry);
  RegisterWatch(registry);
  lease_service::Register(registry);
  cluster::Register(registry);
  auth_service::Register(registry);
  maintenance::Register(registry);
  RegisterHealth(registry);
  RegisterReflection(registry);
  lock::Register(registry);
  election::Register(registry);
}

}  // namespace mainstay::api
