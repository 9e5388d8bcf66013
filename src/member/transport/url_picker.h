// UrlPicker chooses among the URLs of one peer. It keeps using the same URL until that fails, and
// then moves to the next.
#pragma once

#include <cstddef>
#include <string>
#include <utility>
#include <vector>

#include "net/http/url.h"

namespace mainstay::transport {

class UrlPicker {
 public:
  // Replaces the URLs and selects the first. Malformed URLs are skipped.
  void Set(const std::vector<std::string>& urls) {
    urls_.clear();
    picked_ = 0;
    for (const std::string& text : urls) {
      if (StatusOr<net::Url> url = net::ParseUrl(text); url.ok()) {
        urls_.push_back(*std::move(url));
      }
    }
  }
  size_t size() const { return urls_.size(); }
  // Returns the current URL. REQUIRES: size() > 0.
  const net::Url& Pick() const { return urls_[picked_]; }
  // Returns all URLs in the order in which to try them, starting with the current one.
  std::vector<net::Url> InOrder() const {
    std::vector<net::Url> out(urls_.begin() + static_cast<std::ptrdiff_t>(picked_), urls_.end());
    out.insert(out.end(), urls_.begin(), urls_.begin() + static_cast<std::ptrdiff_t>(picked_));
    return out;
  }
  // Records that `url` has failed. Moves to the next URL if `url` is still the current one.
  // Otherwise several requests that fail on the same URL would each move on, and skip a URL that
  // works.
  void Failed(const net::Url& url) {
    if (!urls_.empty() && urls_[picked_].text == url.text) {
      picked_ = (picked_ + 1) % urls_.size();
    }
  }

 private:
  std::vector<net::Url> urls_;
  size_t picked_ = 0;
};

}  // namespace mainstay::transport
