// A memtable for RocksDB that keeps its entries in Abseil's B-tree instead of a skip list.
//
// Role        Each put, delete and compacted version inserts into the memtable on the apply thread. In
//             RocksDB's skip list, every comparison loads another entry from memory, and Debian's
//             build repeats about thirty comparisons as assertions. The B-tree has the first bytes of
//             each key in its nodes, and seldom loads an entry.
// Threads     One thread at a time may insert, while any threads read.
#pragma once

#include <rocksdb/memtablerep.h>

#include <memory>

namespace mainstay::backend {

// Returns the value for rocksdb::Options::memtable_factory.
//
// Read such a database with iterators. DB::Get() gives the right result, but RocksDB leaks an iterator
// for each memtable with entries that it searches, unless the memtable is one of its own.
// REQUIRES: the database has the default comparator, and allow_concurrent_memtable_write is false.
std::shared_ptr<rocksdb::MemTableRepFactory> NewBtreeMemtables();

}  // namespace mainstay::backend
