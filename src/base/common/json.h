// Json reads small JSON documents where speed does not matter, such as stored member entries, auth
// tokens and responses from peers. A Json object refers to one value in a parsed document.
//
//   const Json json(text);
//   member.name = json["name"].String();
//   if (!json.ok()) { ... }
//
// Threads     A document and all Json objects that refer to it must be used by one thread at a
//             time.
// Errors      As in Go, an absent field reads as zero or empty. After a syntax error, or after a
//             value is read as the wrong type, ok() returns false for the whole document.
// Limits      A document may be nested 32 levels deep. The caller must limit its size.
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

  // Returns a field of this object. If the field is absent, the result's exists() is false.
  Json operator[](std::string_view field) const;
  std::vector<std::string> FieldNames() const;
  bool exists() const { return value_ != nullptr; }
  bool is_null() const;

  bool Bool() const;
  int64_t Signed() const;
  uint64_t Unsigned() const;
  double Number() const;
  std::string String() const;
  // Returns the elements of an array. JSON null counts as an empty array, because Go encodes a nil
  // slice as null.
  std::vector<Json> Items() const;
  // Like Items(), but for an array of strings.
  std::vector<std::string> Strings() const;

 private:
  struct Document;
  Json Child(const boost::json::value* value) const;
  // Marks the whole document as invalid if `right_type` is false, so that ok() returns false from
  // then on. Returns `right_type`.
  bool Expect(bool right_type) const;

  std::shared_ptr<Document> document_;
  const boost::json::value* value_;  // Null if the field is absent.
};

}  // namespace mainstay
