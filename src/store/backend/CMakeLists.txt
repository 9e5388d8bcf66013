find_package(RocksDB REQUIRED)
# Link RocksDB statically, which saves a fifth of a put's CPU time. In a shared library, each access
# to RocksDB's thread-local counters costs a function call. Sanitizer builds still use the shared
# library, because the sanitizers must be able to tell RocksDB's code from ours.
set(rocksdb_library RocksDB::rocksdb)
if(MAINSTAY_SANITIZER OR NOT TARGET RocksDB::rocksdb)
  set(rocksdb_library RocksDB::rocksdb-shared)
endif()
mainstay_library(backend
  SRCS btree_memtable.cc compressed_file.cc file_checksum.cc memory_backend.cc rocks_backend.cc rocks_support.cc
       rocksdb_file_system.cc scrubber.cc value_log.cc value_log_jobs.cc value_log_segment.cc
       similarity_index.cc write_batch.cc
  DEPS common compress env
  LIBS absl::btree ${rocksdb_library})
