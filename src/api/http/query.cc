#include "api/http/query.h"

#include "base/common/coding.h"
#include "base/common/text.h"

namespace mainstay::http {
namespace {

std::string Unescape(std::string_view text) {
  std::string out;
  for (size_t i = 0; i < text.size(); ++i) {
    if (text[i] == '+') {
      out += ' ';
      continue;
    }
    if (text[i] == '%' && i + 2 < text.size()) {
      if (const std::optional<std::string> byte = Unhex(text.substr(i + 1, 2))) {
        out += *byte;
        i += 2;
        continue;
      }
    }
    out += text[i];
  }
  return out;
}

}  // namespace

Query::Query(std::string_view text) {
  for (const std::string_view pair : Split(text, '&')) {
    if (pair.empty()) {
      continue;
    }
    const size_t equals = std::min(pair.find('='), pair.size());
    pairs_.emplace_back(Unescape(pair.substr(0, equals)),
                        equals < pair.size() ? Unescape(pair.substr(equals + 1)) : std::string());
  }
}

bool Query::Has(std::string_view name) const {
  return !All(name).empty();
}

std::string Query::First(std::string_view name) const {
  const std::vector<std::string> values = All(name);
  return values.empty() ? "" : values.front();
}

std::vector<std::string> Query::All(std::string_view name) const {
  std::vector<std::string> values;
  for (const auto& pair : pairs_) {
    if (pair.first == name) {
      values.push_back(pair.second);
    }
  }
  return values;
}

}  // namespace mainstay::http
