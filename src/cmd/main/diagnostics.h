// Collects this member's part of Admin.Diagnostics: its settings, measurements, host, metrics and
// server log.
//
// Invariants  I1 The result contains no password, token or credential in a URL.
// Threads     All functions are thread-safe.
// Sources     docs/operations/doctor.md and docs/operations/support-bundle.md.
#pragma once

#include <string>
#include <vector>

#include "api/rpc/services.h"
#include "cmd/config/config.h"
#include "member/transport/probe_table.h"
#include "proto/mainstay/diagnostics.pb.h"

namespace mainstay::main {

// Returns the function for rpc::Services::Params::diagnose. The arguments must outlive its calls.
rpc::Diagnoser NewDiagnoser(const Config& config,
                            const server::Server& server,
                            const transport::ProbeTable& probes,
                            MetricRegistry& metrics,
                            const Clock& clock);

// Returns the values of all flags that have an effect, without secrets.
std::vector<Setting> EffectiveSettings(const Config& config);

// Returns `log` without the secrets that the server log can contain. These are the cluster's tokens,
// credentials in URLs, and the values of unknown environment variables.
std::string HideSecretsInLog(const Config& config, std::string log);

}  // namespace mainstay::main
