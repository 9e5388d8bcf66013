mainstay_library(snapshot
  SRCS bolt_reader.cc bolt_writer.cc digest.cc export.cc snapshot_status.cc import.cc read_ahead.cc
       segment_stream.cc
  DEPS common env backend mvcc
  LIBS absl::flat_hash_map absl::flat_hash_set)
