// Parses the flag values that have an inner structure: lists, URLs and feature gates.
#include <algorithm>

#include "absl/strings/ascii.h"

#include "base/common/go_text.h"
#include "base/common/text.h"
#include "base/common/url.h"
#include "cmd/config/config.h"
#include "cmd/config/flag_table.h"

namespace mainstay::cmd {

std::vector<std::string> SplitComma(std::string_view text) {
  std::vector<std::string> out = Split(text, ',');
  for (std::string& item : out) {
    absl::StripAsciiWhitespace(&item);
  }
  return out;
}

std::string ParseUrls(std::string_view text, std::vector<std::string>* urls) {
  std::vector<std::string> out = SplitComma(text);
  for (std::string& url : out) {
    if (const Status checked = CheckUrl(url, UrlRules::kFlag); !checked.ok()) {
      return std::string(Message(checked));
    }
    url = NormalizeUrl(url);
  }
  std::sort(out.begin(), out.end());
  out.erase(std::unique(out.begin(), out.end()), out.end());
  *urls = std::move(out);
  return {};
}

FlagValue CountOf(Config::Ns unit, const std::string& units, FlagValue number) {
  number.expected = "a whole number of " + units + ", or a duration such as 5s";
  number.set = [unit, set = number.set](Config& config, std::string_view text) {
    const Parsed<Config::Ns> duration = GoParseDuration(text);
    return duration.ok() && (duration.value % unit).count() == 0
               ? set(config, std::to_string(duration.value / unit))
               : set(config, text);
  };
  return number;
}

const std::vector<FeatureGate>& KnownFeatureGates() {
  static const std::vector<FeatureGate> gates = {
      {"StopGRPCServiceOnDefrag", false, "ALPHA", "defragmentation does not block requests"},
      {"InitialCorruptCheck", false, "ALPHA"},
      {"CompactHashCheck", false, "ALPHA"},
      {"TxnModeWriteWithSharedBuffer", true, "BETA", "Mainstay does not use bbolt"},
      {"LeaseCheckpoint", false, "ALPHA"},
      {"LeaseCheckpointPersist", false, "ALPHA", "checkpoints are always stored"},
      {"SetMemberLocalAddr", false, "ALPHA"},
      {"FastLeaseKeepAlive", true, "BETA", "there is only one way to renew a lease"},
      {"PriorityRequest", false, "ALPHA", "it does not change which requests are admitted"},
  };
  return gates;
}

std::string ParseFeatureGates(std::string_view text, std::map<std::string, bool>* gates) {
  // As in etcd, repeating the flag adds to the earlier settings.
  std::map<std::string, bool> out = *gates;
  for (const std::string& item : SplitComma(text)) {
    if (item.empty()) {
      continue;
    }
    const size_t equals = item.find('=');
    const std::string name(absl::StripAsciiWhitespace(item.substr(0, equals)));
    if (equals == std::string::npos) {
      return "missing bool value for " + name;
    }
    const std::string value(absl::StripAsciiWhitespace(item.substr(equals + 1)));
    const Parsed<bool> on = GoParseBool(value);
    if (!on.ok()) {
      return "invalid value of " + name + "=" + value + ", err: " + on.error;
    }
    const bool group = name == "AllAlpha" || name == "AllBeta";
    const auto& known = KnownFeatureGates();
    if (!group && std::none_of(known.begin(), known.end(),
                               [&](const FeatureGate& g) { return g.name == name; })) {
      return "unrecognized feature gate: " + name;
    }
    out[name] = on.value;
  }
  *gates = std::move(out);
  return {};
}

bool Config::gate(const std::string& gate_name) const {
  if (const auto own = feature_gates.find(gate_name); own != feature_gates.end()) {
    return own->second;
  }
  for (const FeatureGate& known : KnownFeatureGates()) {
    if (known.name == gate_name) {
      const auto group = feature_gates.find(known.stage == "ALPHA" ? "AllAlpha" : "AllBeta");
      return group != feature_gates.end() ? group->second : known.on_by_default;
    }
  }
  return false;
}

}  // namespace mainstay::cmd
