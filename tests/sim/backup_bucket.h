// Bucket is the backup target of a simulated cluster. It is an object store in memory that all
// members share. Each client reaches it through a Link, which adds delays and faults.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>

#include "absl/functional/function_ref.h"

#include "member/backup/target.h"

namespace mainstay::sim {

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

  // Returns a client whose requests pass through `link`. The bucket must outlive the client.
  std::unique_ptr<backup::Target> Connect(Link link);
  // Returns a client whose requests take no time and never fail.
  std::unique_ptr<backup::Target> Connect();
  size_t unfinished_uploads() const { return uploads_.size(); }

 private:
  class Client;
  class ClientUpload;
  struct UnfinishedUpload {
    std::string name, bytes;
  };

  std::map<std::string, std::string> objects_;
  std::map<uint64_t, UnfinishedUpload> uploads_;
  uint64_t next_upload_ = 0;
};

}  // namespace mainstay::sim
