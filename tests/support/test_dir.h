// A temporary directory for one test.
#pragma once

#include <cstdlib>
#include <filesystem>
#include <string>

#include "base/common/check.h"

namespace mainstay::testing {

// The directory is removed with its content on destruction.
class TestDir {
 public:
  TestDir() {
    std::string pattern = std::filesystem::temp_directory_path() / "mainstay-test-XXXXXX";
    MS_CHECK(mkdtemp(pattern.data()) != nullptr);
    path_ = pattern;
  }
  TestDir(const TestDir&) = delete;
  TestDir& operator=(const TestDir&) = delete;
  ~TestDir() {
    std::error_code ignored;
    std::filesystem::remove_all(path_, ignored);
  }
  const std::string& path() const { return path_; }

 private:
  std::string path_;
};

}  // namespace mainstay::testing
