// A seeded source of the numbers, names and identifiers that make Kubernetes objects differ.
#pragma once

#include <cstdint>
#include <initializer_list>
#include <string>
#include <string_view>

namespace mainstay::bench {

// The same seed gives the same sequence on every machine. Not thread-safe.
class Random {
 public:
  explicit Random(uint64_t seed) : state_(seed) {}

  // Returns 64 random bits.
  uint64_t Next();
  // Returns a number from `low` to `high`, including both.
  int64_t Between(int64_t low, int64_t high);
  // Returns an index into a sequence of `size` elements, which must not be empty.
  size_t Index(size_t size) { return Next() % size; }
  // Returns a number in [0, 1).
  double Fraction();
  bool Chance(double probability) { return Fraction() < probability; }
  std::string Pick(std::initializer_list<std::string_view> choices);
  // Returns a number from `low` to `high` in decimal.
  std::string Number(int64_t low, int64_t high) { return std::to_string(Between(low, high)); }

  std::string Hex(size_t length) { return From("0123456789abcdef", length); }
  std::string Base64(size_t length);
  // Returns the kind of suffix that Kubernetes appends to generated names.
  std::string Suffix(size_t length) { return From("bcdfghjklmnpqrstvwxz2456789", length); }
  std::string Uid();
  std::string Address();
  std::string Version();
  // Returns `count` words from a vocabulary of a few hundred, joined by `separator`.
  std::string Words(int64_t count, std::string_view separator);
  // Returns `length` incompressible bytes.
  std::string Bytes(size_t length);

 private:
  std::string From(std::string_view alphabet, size_t length);

  uint64_t state_;
};

}  // namespace mainstay::bench
