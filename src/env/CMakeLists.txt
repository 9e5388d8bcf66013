mainstay_library(env
  SRCS posix_clock.cc posix_file_system.cc name_service.cc inline_runner.cc
       this_thread.cc thread_executor.cc thread_pool.cc
  DEPS common
  LIBS resolv)
