mainstay_library(wal
  SRCS frame_reader.cc entry_offsets.cc read.cc record.cc recovery.cc sync_mark.cc writer.cc
  DEPS common env raft)
