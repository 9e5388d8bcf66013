// Collects and formats findings, which are the results of the checks of a cluster.
//
// Threads     The functions are pure. Findings is not thread-safe.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "proto/mainstay/diagnostics.pb.h"

namespace mainstay::cmd {

// The verdicts, from the best to the worst. kUnknown means that there is too little evidence.
enum class Verdict : uint8_t { kOk, kUnknown, kWarning, kFailure };

// Returns kFailure if `fails`, kWarning if only `warns`, and otherwise kOk.
inline Verdict VerdictOf(bool fails, bool warns) {
  return fails ? Verdict::kFailure : warns ? Verdict::kWarning : Verdict::kOk;
}

class Findings {
 public:
  // Makes the following findings belong to the check `name`.
  void Begin(const char* name) { check_ = name; }
  // Adds a finding, and makes its texts safe for a terminal. `advice` is dropped for kOk.
  void Add(Verdict verdict, const std::string& summary, const std::string& advice = "");
  // Adds a finding with the verdict kOk, unless the current check already has a finding.
  void AddOkIfNone(const std::string& summary);
  // Returns true if the current check has a finding.
  bool has_finding() const {
    return !report_.findings().empty() && report_.findings().rbegin()->check() == check_;
  }
  const DoctorReport& report() const { return report_; }

 private:
  const char* check_ = "";
  Verdict worst_ = Verdict::kOk;
  DoctorReport report_;
};

// The names of the members that have each value.
using MembersByValue = std::map<std::string, std::vector<std::string>>;

// Returns a text such as "100 on m1, m2; 250 on m3".
std::string DescribeValues(const MembersByValue& values);

// Returns the findings as text whose lines fit in kOutputColumns.
std::string RenderFindings(const DoctorReport& report);
// Like RenderFindings(), but adds a line that counts the findings.
std::string RenderDoctorReport(const DoctorReport& report);
// Returns the name of a verdict for a terminal. Capital letters make all but "ok" stand out.
std::string VerdictText(const std::string& verdict);

}  // namespace mainstay::cmd
