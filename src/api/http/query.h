// Query parses the query string of a URL into names and values.
#pragma once

#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace mainstay::http {

class Query {
 public:
  // Parses a string such as "a=1&b&a=2". Percent escapes are decoded, and '+' becomes a space.
  explicit Query(std::string_view text);
  bool Has(std::string_view name) const;
  // Returns the first value of the parameter `name`, or an empty string if it is absent.
  std::string First(std::string_view name) const;
  // Returns all values of the parameter `name`, in order.
  std::vector<std::string> All(std::string_view name) const;

 private:
  std::vector<std::pair<std::string, std::string>> pairs_;
};

}  // namespace mainstay::http
