#include "cmd/ctl/health/findings.h"

#include <fmt/format.h>

#include <algorithm>

#include "absl/strings/ascii.h"

#include "backup/restore/inventory.h"
#include "base/common/go_text.h"
#include "base/common/text.h"
#include "cmd/ctl/admin_output.h"

namespace mainstay::cmd {

void Findings::Add(Verdict verdict, const std::string& summary, const std::string& advice) {
  constexpr const char* kVerdictNames[] = {"ok", "unknown", "warning", "failure"};
  Finding& finding = *report_.add_findings();
  finding.set_check(check_);
  finding.set_verdict(kVerdictNames[static_cast<size_t>(verdict)]);
  finding.set_summary(backup::LegibleText(summary));
  finding.set_advice(verdict == Verdict::kOk ? "" : backup::LegibleText(advice));
  worst_ = std::max(worst_, verdict);
  report_.set_verdict(kVerdictNames[static_cast<size_t>(worst_)]);
}

void Findings::AddOkIfNone(const std::string& summary) {
  if (!has_finding()) {
    Add(Verdict::kOk, summary);
  }
}

std::string DescribeValues(const MembersByValue& values) {
  std::vector<std::string> parts;
  for (const auto& [value, members] : values) {
    // The value may contain control characters.
    parts.push_back(EscapedText(value) + " on " + Join(members, ", "));
  }
  return Join(parts, "; ");
}

std::string VerdictText(const std::string& verdict) {
  return verdict == "ok" ? verdict : absl::AsciiStrToUpper(verdict);
}

std::string RenderFindings(const DoctorReport& report) {
  constexpr size_t kIndent = 23;
  std::string text;
  for (int i = 0; i < report.findings_size(); ++i) {
    const Finding& finding = report.findings(i);
    text += fmt::format("{:<9}{:<14}", VerdictText(finding.verdict()), finding.check());
    AppendWrapped(finding.summary(), kIndent, text);
    // Consecutive findings with the same advice share it.
    if (!finding.advice().empty() &&
        (i + 1 == report.findings_size() || report.findings(i + 1).advice() != finding.advice())) {
      text += std::string(kIndent, ' ') + "-> ";
      AppendWrapped(finding.advice(), kIndent + 3, text);
    }
  }
  return text;
}

std::string RenderDoctorReport(const DoctorReport& report) {
  std::map<std::string, int64_t> counts;
  for (const Finding& finding : report.findings()) {
    ++counts[finding.verdict()];
  }
  return RenderFindings(report) +
         fmt::format("\n{}, {}, {} unknown, {} ok\n", Counted(counts["failure"], "failure"),
                     Counted(counts["warning"], "warning"), counts["unknown"], counts["ok"]);
}

}  // namespace mainstay::cmd
