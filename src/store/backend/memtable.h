// A RocksDB memtable for entries that are written far more often than they are read. An insert only
// appends, and the entries are sorted when they are first read. RocksDB's default memtable, a skip
// list, performs a search on every insert.
//
// Threads     One writer and any number of readers can use a memtable concurrently.
// Sources     rocksdb/memtablerep.h defines the interface and the encoding of an entry.
#pragma once

#include <memory>

namespace rocksdb {
class MemTableRepFactory;
}

namespace mainstay::backend {

// Returns a factory for rocksdb::Options::memtable_factory. The database must use bytewise key
// order. Entries are partitioned by the first byte of their key, so that a read sorts only the
// partitions that it visits.
std::shared_ptr<rocksdb::MemTableRepFactory> NewMemtables();

}  // namespace mainstay::backend
