mainstay_library(wal
  SRCS frame_reader.cc places.cc read.cc record.cc recovery.cc sync_mark.cc writer.cc
  DEPS common env raft)
