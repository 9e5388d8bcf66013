find_package(RocksDB REQUIRED)
# Linked in, the engine reaches its thread-local counters without a call each: a fifth less CPU for a put.
# Sanitizers must be able to tell it from our code.
set(engine RocksDB::rocksdb)
if(MAINSTAY_SANITIZER)
  set(engine RocksDB::rocksdb-shared)
endif()
mainstay_library(backend
  SRCS rocksdb_file_system.cc file_checksum.cc memory_backend.cc memtable.cc value_log_segment.cc value_log.cc rocks_backend.cc
       scrubber.cc write_batch.cc
  DEPS common env
  LIBS ${engine})
