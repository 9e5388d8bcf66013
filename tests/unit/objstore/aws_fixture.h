// A test fixture with its own environment variables, files and clock, for the AWS settings.
#pragma once

#include <map>
#include <string>

#include "gtest/gtest.h"

#include "objstore/aws_config.h"
#include "tests/sim/disk.h"
#include "tests/support/manual_executor.h"

namespace mainstay::objstore {

class AwsFixture : public ::testing::Test {
 protected:
  void WriteFile(const std::string& path, const std::string& text) {
    ASSERT_EQ(disk_.MakeDirs(path.substr(0, path.rfind('/'))), Status());
    ASSERT_EQ(WriteFileAtomically(disk_, path, text), Status());
  }
  void WriteConfig(const std::string& text) { WriteFile("/home/.aws/config", text); }

  std::map<std::string, std::string> variables_ = {{"HOME", "/home"}};
  testing::FakeClock clock_;
  sim::Disk disk_;
  const AwsEnvironment env_{clock_, disk_,
                            [this](const std::string& name) { return variables_[name]; }};
};

}  // namespace mainstay::objstore
