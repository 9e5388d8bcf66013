// A RocksDB memtable for rows that are written far more often than read. It appends rows and sorts
// them on the first read, whereas the default skip list searches on every insert.
//
// Threads     One writer, any readers beside it.
// Sources     rocksdb/memtablerep.h; its contract includes the form of an entry.
#pragma once

#include <memory>

namespace rocksdb {
class MemTableRepFactory;
}

namespace mainstay::backend {

// For a store with bytewise order whose keys mostly lie in a few spaces, told by the first byte.
std::shared_ptr<rocksdb::MemTableRepFactory> NewMemtables();

}  // namespace mainstay::backend
