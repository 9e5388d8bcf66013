#include "base/common/json.h"

#include <boost/json/parse.hpp>

namespace mainstay {

struct Json::Document {
  boost::json::value root;
  bool ok = true;
};

Json::Json(std::string_view text)
    : document_(std::make_shared<Document>()), value_(&document_->root) {
  boost::json::parse_options options;
  options.max_depth = 32;
  options.allow_invalid_utf8 = true;  // Go's encoding/json also accepts invalid UTF-8.
  boost::system::error_code error;
  document_->root = boost::json::parse(text, error, {}, options);
  Expect(!error && !is_null());
}

bool Json::ok() const {
  return document_->ok;
}

bool Json::Expect(bool right_type) const {
  document_->ok &= right_type;
  return right_type;
}

Json Json::Child(const boost::json::value* value) const {
  Json child = *this;
  child.value_ = value;
  return child;
}

Json Json::operator[](std::string_view field) const {
  const bool readable = exists() && Expect(value_->is_object());
  return Child(readable ? value_->get_object().if_contains(field) : nullptr);
}

std::vector<std::string> Json::FieldNames() const {
  std::vector<std::string> names;
  if (exists() && Expect(value_->is_object())) {
    for (const auto& field : value_->get_object()) {
      names.emplace_back(field.key().data(), field.key().size());
    }
  }
  return names;
}

bool Json::is_null() const {
  return exists() && value_->is_null();
}

bool Json::Bool() const {
  return exists() && Expect(value_->is_bool()) && value_->get_bool();
}

int64_t Json::Signed() const {
  return exists() && Expect(value_->is_int64()) ? value_->get_int64() : 0;
}

uint64_t Json::Unsigned() const {
  // Boost.JSON stores an integer as uint64 only if it is at least 2^63. Smaller integers are stored
  // as int64, so read those with Signed().
  if (exists() && value_->is_uint64()) {
    return value_->get_uint64();
  }
  return Expect(Signed() >= 0) ? static_cast<uint64_t>(Signed()) : 0;
}

double Json::Number() const {
  return exists() && Expect(value_->is_number()) ? value_->to_number<double>() : 0;
}

std::string Json::String() const {
  return exists() && Expect(value_->is_string())
             ? std::string(value_->get_string().data(), value_->get_string().size())
             : "";
}

std::vector<Json> Json::Items() const {
  std::vector<Json> items;
  if (exists() && !is_null() && Expect(value_->is_array())) {
    for (const boost::json::value& item : value_->get_array()) {
      items.push_back(Child(&item));
    }
  }
  return items;
}

std::vector<std::string> Json::Strings() const {
  std::vector<std::string> strings;
  for (const Json& item : Items()) {
    strings.push_back(item.String());
  }
  return strings;
}

}  // namespace mainstay
