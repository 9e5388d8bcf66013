// Bucket is an object store in memory. It is the backup target of the simulator and of unit tests.
// Each client reaches it through a Link, which adds delays and faults.
// tests/unit/objstore/target_contract_test.cc checks that it behaves like the real targets.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <utility>

#include "absl/functional/function_ref.h"

#include "base/env/clock.h"
#include "objstore/target.h"

namespace mainstay::testing {

class Bucket {
 public:
  // One request to the bucket.
  struct Request {
    // kPut makes an object visible. kUpload adds a part to an unfinished upload.
    enum class Kind : uint8_t { kGet, kList, kPut, kUpload, kRemove, kAbortUploads };
    Kind kind;
    const std::string& name;  // The name of the object or of the directory.
  };
  // Carries a request to the bucket and returns the response. The request takes effect when the
  // link calls `execute`. A faulty link may skip that call or replace its result.
  using Link = std::function<Status(const Request& request, absl::FunctionRef<Status()> execute)>;

  // Returns the error for a request to replace or delete an object that was stored at the given
  // time, or OK if the object may change.
  using Lock = std::function<Status(MonoTime stored_at)>;

  Bucket() : Bucket([] { return MonoTime(0); }) {}
  // `now` returns the current time.
  explicit Bucket(std::function<MonoTime()> now) : now_(std::move(now)) {}
  // Makes the objects immutable as `lock` decides. This applies to existing objects too.
  void SetLock(Lock lock) { lock_ = std::move(lock); }
  // Returns an error if the object `name` exists and is immutable.
  Status CheckMutable(const std::string& name) const;

  // Returns a client whose requests pass through `link`. The bucket must outlive the client.
  std::unique_ptr<objstore::Target> Connect(Link link);
  // Returns a client whose requests take no time and never fail.
  std::unique_ptr<objstore::Target> Connect();
  // Returns the content of all objects by name.
  std::map<std::string, std::string> Contents() const;
  size_t unfinished_uploads() const { return uploads_.size(); }

 private:
  class Client;
  class ClientUpload;
  struct UnfinishedUpload {
    std::string name, bytes;
  };

  struct Object {
    std::string bytes;
    MonoTime stored_at{0};
  };

  Status Store(const std::string& name, std::string bytes);

  const std::function<MonoTime()> now_;
  Lock lock_;
  std::map<std::string, Object> objects_;
  std::map<uint64_t, UnfinishedUpload> uploads_;
  uint64_t next_upload_ = 0;
};

}  // namespace mainstay::testing
