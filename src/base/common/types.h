// Distinct integer types for IDs, Raft indexes and terms, so that the compiler rejects code that
// mixes them up. They have no runtime overhead.
#pragma once

#include <compare>
#include <cstdint>
#include <functional>

namespace mainstay {

// An integer of type `Rep` that does not convert implicitly to other types. `Tag` only serves to
// make each type distinct.
template <class Tag, class Rep>
class Tagged {
 public:
  using rep = Rep;
  constexpr Tagged() = default;
  constexpr explicit Tagged(Rep value) : value_(value) {}
  constexpr Rep value() const { return value_; }
  constexpr auto operator<=>(const Tagged&) const = default;

 private:
  Rep value_ = 0;
};

// A distinct integer type, like Tagged, that also supports arithmetic. Used for Raft indexes and
// terms.
template <class Tag>
class Counter64 : public Tagged<Tag, uint64_t> {
 public:
  using Tagged<Tag, uint64_t>::Tagged;
  constexpr Counter64 Next() const { return Counter64(this->value() + 1); }
  // Returns the preceding value. REQUIRES: value() > 0.
  constexpr Counter64 Prev() const { return Counter64(this->value() - 1); }
  constexpr Counter64 operator+(uint64_t n) const { return Counter64(this->value() + n); }
  constexpr Counter64 operator-(uint64_t n) const { return Counter64(this->value() - n); }
  // Returns the distance between two values. REQUIRES: *this >= other.
  constexpr uint64_t operator-(Counter64 other) const { return this->value() - other.value(); }
  constexpr auto operator<=>(const Counter64&) const = default;
};

using Term = Counter64<struct TermTag>;    // A Raft term.
using Index = Counter64<struct IndexTag>;  // A Raft log index. The first entry has index 1.

using MemberId = Tagged<struct MemberIdTag, uint64_t>;  // The ID 0 means no member.
using ClusterId = Tagged<struct ClusterIdTag, uint64_t>;
// The ID 0 means no lease. IDs may be negative.
using LeaseId = Tagged<struct LeaseIdTag, int64_t>;

// An MVCC revision, as in etcd. `main` increases with each transaction that changes the store, and
// `sub` numbers the changes within that transaction.
struct Revision {
  int64_t main = 0;
  int64_t sub = 0;
  constexpr auto operator<=>(const Revision&) const = default;
};

}  // namespace mainstay

template <class Tag, class Rep>
struct std::hash<mainstay::Tagged<Tag, Rep>> {
  size_t operator()(mainstay::Tagged<Tag, Rep> v) const noexcept {
    return std::hash<Rep>()(v.value());
  }
};
template <class Tag>
struct std::hash<mainstay::Counter64<Tag>> {
  size_t operator()(mainstay::Counter64<Tag> v) const noexcept {
    return std::hash<uint64_t>()(v.value());
  }
};
