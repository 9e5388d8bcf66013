// The engine's table in memory, made for rows that are written far more often than read there: they
// stand in the order in which they came, and are sorted on the first read. A skip list, the
// engine's own, searches a place for each of them.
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
