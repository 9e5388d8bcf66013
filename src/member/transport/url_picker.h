// UrlPicker: several URLs lead to a member; the one that worked last is tried first.
#pragma once

#include <cstddef>
#include <string>
#include <utility>
#include <vector>

#include "net/http/url.h"

namespace mainstay::transport {

class UrlPicker {
 public:
  // Texts that are no URLs are left out.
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
  // REQUIRES: size() > 0.
  const net::Url& Pick() const { return urls_[picked_]; }
  // All of them, in the order in which they are to be tried.
  std::vector<net::Url> InOrder() const {
    std::vector<net::Url> out(urls_.begin() + static_cast<std::ptrdiff_t>(picked_), urls_.end());
    out.insert(out.end(), urls_.begin(), urls_.begin() + static_cast<std::ptrdiff_t>(picked_));
    return out;
  }
  // Moves on to the next URL, if `url` is still the current one.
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
