// The checks of `mainstayctl doctor`. They judge the responses of several Admin methods.
//
// Threads     The functions are pure: they perform no I/O and read no clock.
// Sources     docs/operations/doctor.md lists the thresholds.
#pragma once

#include <string>

#include "base/common/status.h"
#include "proto/mainstay/clients.pb.h"
#include "proto/mainstay/diagnostics.pb.h"
#include "proto/mainstay/status.pb.h"
#include "proto/mainstay/usage.pb.h"

namespace mainstay::cli {

// Everything that the checks know about a cluster. An error makes the checks that depend on that
// response "unknown".
struct ClusterFacts {
  ClusterStatusResponse status;
  DiagnosticsResponse diagnostics;
  StatusOr<ClientsResponse>
      clients;                    // The connections, ordered by the expiry of their certificates.
  StatusOr<UsageResponse> usage;  // It includes the samples of the store's size.
  Status split{};                 // The result of CheckOneCluster() for --endpoints.
};

// Runs all checks, and returns their findings in the order in which they are shown.
DoctorReport Examine(const ClusterFacts& facts);

// Returns the findings as text whose lines fit in kOutputColumns.
std::string RenderFindings(const DoctorReport& report);
// Like RenderFindings(), but adds a line that counts the findings.
std::string RenderDoctorReport(const DoctorReport& report);

}  // namespace mainstay::cli
