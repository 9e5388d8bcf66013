find_library(CARES_LIBRARY cares REQUIRED)
mainstay_library(env
  SRCS activity.cc address.cc disk_errors.cc posix_clock.cc posix_file_system.cc name_service.cc inline_runner.cc
       record_lock.cc signals.cc systemd.cc this_thread.cc thread_executor.cc thread_pool.cc
  DEPS common
  LIBS ${CARES_LIBRARY} absl::strings)
