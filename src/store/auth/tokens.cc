#include "store/auth/tokens.h"

#include <utility>

#include "base/common/text.h"

namespace mainstay::auth {

std::optional<SimpleToken> ParseToken(std::string_view token) {
  const size_t dot = token.find('.');
  if (dot == std::string_view::npos) {
    return std::nullopt;
  }
  const std::optional<uint64_t> index = ToInteger<uint64_t>(token.substr(dot + 1));
  return index ? std::optional(SimpleToken{std::string(token.substr(0, dot)), *index})
               : std::nullopt;
}

void Tokens::DropExpired(Time now) {
  while (!by_deadline_.empty() && by_deadline_.front().deadline <= now) {
    Drop(by_deadline_.begin());
  }
}

void Tokens::Drop(std::list<Token>::iterator token) {
  name_bytes_ -= token->user.size();
  by_letters_.erase(token->letters);
  by_deadline_.erase(token);
}

void Tokens::Add(std::string letters, std::string user, Time now) {
  MutexLock lock(mu_);
  DropExpired(now);
  if (const auto same = by_letters_.find(letters); same != by_letters_.end()) {
    Drop(same->second);
  }
  name_bytes_ += user.size();
  while (!by_deadline_.empty() &&
         (by_deadline_.size() >= kTokensMax || name_bytes_ > kTokenNameBytesMax)) {
    Drop(by_deadline_.begin());
  }
  by_deadline_.push_back({letters, std::move(user), now + ttl_});
  by_letters_[std::move(letters)] = std::prev(by_deadline_.end());
}

std::optional<std::string> Tokens::Use(const std::string& letters, Time now) {
  MutexLock lock(mu_);
  DropExpired(now);
  const auto found = by_letters_.find(letters);
  if (found == by_letters_.end()) {
    return std::nullopt;
  }
  found->second->deadline = now + ttl_;
  by_deadline_.splice(by_deadline_.end(), by_deadline_, found->second);
  return found->second->user;
}

void Tokens::DropUser(std::string_view user) {
  MutexLock lock(mu_);
  for (auto token = by_deadline_.begin(); token != by_deadline_.end();) {
    const auto next = std::next(token);
    if (token->user == user) {
      Drop(token);
    }
    token = next;
  }
}

void Tokens::Clear() {
  MutexLock lock(mu_);
  name_bytes_ = 0;
  by_deadline_.clear();
  by_letters_.clear();
}

}  // namespace mainstay::auth
