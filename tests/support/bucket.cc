#include "tests/support/bucket.h"

#include <algorithm>
#include <set>
#include <utility>
#include <vector>

namespace mainstay::testing {

class Bucket::ClientUpload : public objstore::Upload {
 public:
  ClientUpload(Bucket& bucket, const Link& link, std::string name)
      : bucket_(bucket), link_(link), name_(std::move(name)), id_(bucket.next_upload_++) {}

  Status Append(std::string bytes) override {
    return link_({Request::Kind::kUpload, name_}, [&] {
      if (!std::exchange(begun_, true)) {
        bucket_.uploads_[id_].name = name_;
      }
      MS_RETURN_IF_ERROR(CheckNotAborted());
      bucket_.uploads_[id_].bytes += bytes;
      return absl::OkStatus();
    });
  }
  Status Finish() override {
    return link_({Request::Kind::kPut, name_}, [this] {
      MS_RETURN_IF_ERROR(CheckNotAborted());
      return bucket_.Store(name_, std::move(bucket_.uploads_.extract(id_).mapped().bytes));
    });
  }

 private:
  Status CheckNotAborted() const {
    return bucket_.uploads_.contains(id_) ? absl::OkStatus() : NotFound("the upload was aborted");
  }

  Bucket& bucket_;
  const Link& link_;
  const std::string name_;
  const uint64_t id_;
  bool begun_ = false;
};

class Bucket::Client : public objstore::Target {
 public:
  Client(Bucket& bucket, Link link) : bucket_(bucket), link_(std::move(link)) {}

  Status Put(const std::string& name, std::string bytes) override {
    MS_RETURN_IF_ERROR(objstore::CheckObjectName(name));
    return link_({Request::Kind::kPut, name},
                 [&] { return bucket_.Store(name, std::move(bytes)); });
  }
  StatusOr<std::unique_ptr<objstore::Upload>> BeginUpload(const std::string& name,
                                                          uint64_t) override {
    MS_RETURN_IF_ERROR(objstore::CheckObjectName(name));
    return std::make_unique<ClientUpload>(bucket_, link_, name);
  }
  StatusOr<std::string> Get(const std::string& name, uint64_t offset, size_t length) override {
    std::string out;
    MS_RETURN_IF_ERROR(link_({Request::Kind::kGet, name}, [&]() -> Status {
      const auto found = bucket_.objects_.find(name);
      if (found == bucket_.objects_.end()) {
        return NotFound(name + " does not exist");
      }
      const std::string& bytes = found->second.bytes;
      out = bytes.substr(std::min<uint64_t>(offset, bytes.size()), length);
      return absl::OkStatus();
    }));
    return out;
  }
  StatusOr<std::vector<std::string>> List(const std::string& directory,
                                          const std::string& after) override {
    std::set<std::string> names;
    MS_RETURN_IF_ERROR(link_({Request::Kind::kList, directory}, [&] {
      for (auto it = bucket_.objects_.lower_bound(directory + after);
           it != bucket_.objects_.end() && it->first.starts_with(directory); ++it) {
        const size_t begin = directory.size();
        names.insert(it->first.substr(begin, it->first.find('/', begin) - begin));
      }
      return absl::OkStatus();
    }));
    return std::vector<std::string>(names.upper_bound(after), names.end());
  }
  Status Remove(const std::string& name) override {
    MS_RETURN_IF_ERROR(objstore::CheckObjectName(name));
    return link_({Request::Kind::kRemove, name}, [&] {
      MS_RETURN_IF_ERROR(bucket_.CheckMutable(name));
      bucket_.objects_.erase(name);
      return absl::OkStatus();
    });
  }
  Status AbortUploads(const std::string& directory) override {
    MS_RETURN_IF_ERROR(objstore::CheckTopDirectory(directory));
    return link_({Request::Kind::kAbortUploads, directory}, [&] {
      std::erase_if(bucket_.uploads_,
                    [&](const auto& upload) { return upload.second.name.starts_with(directory); });
      return absl::OkStatus();
    });
  }

 private:
  Bucket& bucket_;
  const Link link_;
};

Status Bucket::CheckMutable(const std::string& name) const {
  const auto found = objects_.find(name);
  return lock_ && found != objects_.end() ? lock_(found->second.stored_at) : absl::OkStatus();
}

std::map<std::string, std::string> Bucket::Contents() const {
  std::map<std::string, std::string> contents;
  for (const auto& [name, object] : objects_) {
    contents[name] = object.bytes;
  }
  return contents;
}

Status Bucket::Store(const std::string& name, std::string bytes) {
  MS_RETURN_IF_ERROR(CheckMutable(name));
  objects_[name] = {std::move(bytes), now_()};
  return absl::OkStatus();
}

std::unique_ptr<objstore::Target> Bucket::Connect(Link link) {
  return std::make_unique<Client>(*this, std::move(link));
}

std::unique_ptr<objstore::Target> Bucket::Connect() {
  return Connect([](const Request&, absl::FunctionRef<Status()> execute) { return execute(); });
}

}  // namespace mainstay::testing
