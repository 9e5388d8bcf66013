#include "cmd/config/old_variables.h"

#include <algorithm>

#include "fmt/format.h"

#include "base/common/url.h"
#include "base/common/variables.h"
#include "base/x509/files.h"
#include "base/x509/issue.h"
#include "base/x509/names.h"
#include "cmd/config/flag_table.h"

namespace mainstay::main {
namespace {

using ValuesByFlag = std::map<std::string, std::string>;

// Returns true if ETCD_MEMBER_ADDRESS supplies URLs, which shows that the environment was written
// for Mainstay.
bool ReliesOnOldMemberAddress(const ValuesByFlag& values, const Config& config) {
  const auto address = values.find("member-address");
  if (address == values.end() || config.was_set("member-address")) {
    return false;
  }
  Config trial;
  trial.member_address = address->second;
  return ExpandShorthands(&trial).empty() && !std::ranges::all_of(trial.set, [&](const auto& flag) {
           return config.was_set(flag.first);
         });
}

// Returns the common name of the certificate in the file `path`.
StatusOr<std::string> CommonNameInFile(const std::string& path) {
  MS_ASSIGN_OR_RETURN(const x509::File file, x509::ReadFile(path));
  MS_ASSIGN_OR_RETURN(const auto chain, x509::ParseCertificates(file));
  MS_ASSIGN_OR_RETURN(const x509::Names names, x509::ReadNames(*chain.at(0)));
  return names.common_name;
}

// Returns true if ignoring ETCD_CERTS_DIR, whose value is `dir`, could weaken the member's TLS.
bool ReliesOnOldCertsDir(const Config& c, const std::string& dir) {
  const auto lacks_files = [](const TlsConfig& tls) { return tls.empty() && !tls.auto_tls; };
  const bool peer_tls = std::ranges::any_of(
      c.listen_peer_urls, [](const std::string& url) { return SplitUrl(url).is_tls(); });
  // The directory may supply only the CA. Peers then needed Mainstay's common name, or an allowed
  // name.
  const bool lacks_ca =
      c.peer_tls.trusted_ca_file.empty() &&
      (!c.peer_tls.allowed_cn.empty() || !c.peer_tls.allowed_hostname.empty() ||
       CommonNameInFile(c.peer_tls.cert_file).value_or("") == x509::kPeerCommonName);
  return !c.member_address.empty() ||
         (peer_tls && (lacks_ca || lacks_files(c.peer_tls) ||
                       (c.serves_client_tls() && lacks_files(c.client_tls)) ||
                       CommonNameInFile(dir + "/peer.crt").value_or("") == x509::kPeerCommonName));
}

// Sets all of `values` if the resulting configuration is valid. Otherwise changes nothing, and
// returns the reason.
std::string SetIfValid(const ValuesByFlag& values, Config* config) {
  Config changed = *config;
  for (const auto& [flag, value] : values) {
    if (std::string reason = FindFlag(flag)->Set(changed, value); !reason.empty()) {
      return reason;
    }
    changed.set[flag] = true;
  }
  Config validated = changed;
  std::vector<ParseOutcome::Note> unused;
  std::string reason = Validate(&validated, &unused);
  if (reason.empty()) {
    *config = std::move(changed);
  }
  return reason;
}

// Returns the warning for an old variable. `why_ignored` is empty if the variable is used.
ParseOutcome::Note OldVariableNote(const std::string& flag, const std::string& why_ignored) {
  ParseOutcome::Note note{
      true,
      why_ignored.empty() ? "this variable has a new name"
                          : "ignoring a variable that does not seem to be meant for Mainstay",
      {{"variable-name", VariableWithPrefix("ETCD_", flag)}, {"use", VariableOfFlag(flag)}}};
  if (!why_ignored.empty()) {
    note.fields.emplace_back("reason", why_ignored);
  }
  return note;
}

}  // namespace

std::string ApplyOldVariables(const ValuesByFlag& values,
                              Config* config,
                              std::vector<ParseOutcome::Note>* notes) {
  const bool for_mainstay = ReliesOnOldMemberAddress(values, *config);
  ValuesByFlag doubtful;
  for (const auto& [flag, value] : values) {
    if (config->was_set(flag)) {
      notes->push_back(OldVariableNote(flag, "the flag or its new variable is set too"));
    } else if (for_mainstay || (flag == "certs-dir" && ReliesOnOldCertsDir(*config, value))) {
      if (const std::string reason = FindFlag(flag)->Set(*config, value); !reason.empty()) {
        return fmt::format("invalid value \"{}\" for {}: {}", value,
                           VariableWithPrefix("ETCD_", flag), reason);
      }
      config->set[flag] = true;
      notes->push_back(OldVariableNote(flag, ""));
    } else if (flag == "certs-dir") {
      notes->push_back(OldVariableNote(flag, "the other settings do not need it"));
    } else {
      doubtful[flag] = value;
    }
  }
  // Some settings are valid only together. If the whole set fails, add single settings for as long
  // as any of them fits.
  ValuesByFlag left =
      doubtful.empty() || SetIfValid(doubtful, config).empty() ? ValuesByFlag() : doubtful;
  const auto fits = [config](const auto& entry) { return SetIfValid({entry}, config).empty(); };
  while (std::erase_if(left, fits) > 0) {
  }
  for (const auto& entry : doubtful) {
    notes->push_back(OldVariableNote(
        entry.first, left.contains(entry.first) ? SetIfValid({entry}, config) : ""));
  }
  return {};
}

}  // namespace mainstay::main
