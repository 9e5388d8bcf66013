// Builds a bbolt database, which is the content of a snapshot file without its digest.
#pragma once

#include <gtest/gtest.h>

#include <functional>
#include <map>
#include <string>

#include "store/snapshot/bolt_writer.h"

namespace mainstay::snapshot {

// The keys and values of each bucket, by the bucket's name.
using Tree = std::map<std::string, std::map<std::string, std::string>, std::less<>>;

// Writes all buckets, and finishes `writer`.
inline BoltWriter::Layout WriteTree(BoltWriter& writer, const Tree& tree) {
  for (const auto& [name, pairs] : tree) {
    writer.BeginBucket(name);
    for (const auto& [key, value] : pairs) {
      writer.Add(key, value);
    }
    writer.EndBucket();
  }
  return writer.Finish();
}

inline std::string BoltDatabase(const Tree& tree) {
  std::string pages;
  BoltWriter writer(&pages);
  const BoltWriter::Layout layout = WriteTree(writer, tree);
  std::string database = BoltWriter::MetaPages(layout) + pages;
  EXPECT_EQ(database.size(), layout.bytes());
  return database;
}

}  // namespace mainstay::snapshot
