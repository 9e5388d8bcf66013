mainstay_library(transport
  SRCS acceptor.cc caller.cc compression.cc envelope_poster.cc identity.cc link.cc links.cc
       network.cc pipeline.cc prober.cc router.cc snapshot_receiver.cc snapshot_sender.cc
       stream_codec.cc stream_reader.cc stream_writer.cc path_selector.cc
  DEPS common compress env wire net raft control
  LIBS absl::any_invocable absl::time fmt::fmt)
