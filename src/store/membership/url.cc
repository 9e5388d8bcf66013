// Parses the lists of URLs in flags and membership changes.
#include "base/common/url.h"

#include <algorithm>

#include "base/common/text.h"
#include "store/membership/member.h"

namespace mainstay::membership {

StatusOr<std::vector<std::string>> ParseUrls(std::vector<std::string> urls) {
  if (urls.empty()) {
    return InvalidArgument("no valid URLs given");
  }
  for (std::string& url : urls) {
    MS_RETURN_IF_ERROR(CheckUrl(Trim(url), UrlRules::kMembership));
    url = NormalizeUrl(Trim(url));
  }
  std::sort(urls.begin(), urls.end());
  return urls;
}

StatusOr<std::map<std::string, std::vector<std::string>>> ParseInitialCluster(
    std::string_view text) {
  std::map<std::string, std::vector<std::string>> out;
  for (const std::string_view item : Split(text, ',')) {
    if (item.empty()) {
      continue;
    }
    const size_t equals = item.find('=');
    const std::string_view value =
        equals == std::string_view::npos ? std::string_view() : item.substr(equals + 1);
    out[std::string(item.substr(0, equals))].emplace_back(value);
  }
  for (auto& [name, urls] : out) {
    MS_ASSIGN_OR_RETURN(urls, ParseUrls(std::move(urls)));
  }
  return out;
}

}  // namespace mainstay::membership
