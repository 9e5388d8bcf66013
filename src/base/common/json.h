// Json: reads the small JSON documents off the hot path: stored rows, tokens and answers of peers.
//
//   const Json json(text);
//   member.name = json["name"].String();
//   if (!json.ok()) { ... }
//
// Threads  One at a time for a document and all values in it.
// Errors   An absent field reads as zero, as in Go. A syntax error, or reading a value as the wrong
//          type, also gives zero and makes ok() false for the whole document.
// Limits   32 levels of nesting. The caller bounds the size.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

namespace boost::json {
class value;
}

namespace mainstay {

class Json {
 public:
  explicit Json(std::string_view text);
  bool ok() const;

  Json operator[](std::string_view field) const;
  std::vector<std::string> FieldNames() const;
  bool exists() const { return value_ != nullptr; }
  bool is_null() const;

  bool Bool() const;
  int64_t Signed() const;
  uint64_t Unsigned() const;
  double Number() const;
  std::string String() const;
  // Go writes an empty list as null, so these two accept it.
  std::vector<Json> Items() const;
  std::vector<std::string> Strings() const;

 private:
  struct Document;
  Json Child(const boost::json::value* value) const;
  // Returns `right_type`, and fails the document if it is false.
  bool Expect(bool right_type) const;

  std::shared_ptr<Document> document_;
  const boost::json::value* value_;  // null for an absent field
};

}  // namespace mainstay
