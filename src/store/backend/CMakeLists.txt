find_package(RocksDB REQUIRED)
# RocksDB is linked statically, so that it reaches its thread-local counters without a function
# call. That saves a fifth of a put's CPU time. Sanitizer builds use the shared library, because the
# sanitizers must be able to tell RocksDB's code from ours.
set(rocksdb_library RocksDB::rocksdb)
if(MAINSTAY_SANITIZER)
  set(rocksdb_library RocksDB::rocksdb-shared)
endif()
mainstay_library(backend
  SRCS file_checksum.cc memory_backend.cc memtable.cc rocks_backend.cc rocks_support.cc
       rocksdb_file_system.cc scrubber.cc value_log.cc value_log_segment.cc write_batch.cc
  DEPS common env
  LIBS ${rocksdb_library})
