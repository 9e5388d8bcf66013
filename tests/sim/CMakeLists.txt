# The simulated machine: what tests put in the place of env's disk.
add_library(ms_sim_disk STATIC disk.cc)
target_link_libraries(ms_sim_disk PUBLIC mainstay_flags ms_common ms_env)
target_include_directories(ms_sim_disk PUBLIC ${CMAKE_SOURCE_DIR})

# The simulated cluster: production members on virtual time (docs/testing.md).
add_library(ms_sim STATIC
  cluster.cc conditions.cc disk_faults.cc faults.cc client_network.cc history.cc kv_client.cc lease_client.cc client_checker.cc machine.cc network.cc node.cc object_client.cc
  old_member.cc replacement.cc requests.cc run.cc quorum_faults.cc stalled_reader.cc watch_stream.cc watch_client.cc world.cc)
target_link_libraries(ms_sim PUBLIC ms_sim_disk ms_server ms_transport ms_proto fmt::fmt)
# As the server itself: a run is made of small allocations.
pkg_check_modules(JEMALLOC IMPORTED_TARGET jemalloc)
if(JEMALLOC_FOUND AND NOT MAINSTAY_SANITIZER)
  target_link_libraries(ms_sim PUBLIC PkgConfig::JEMALLOC)
endif()

add_executable(mainstay_sim sim_main.cc)
target_link_libraries(mainstay_sim PRIVATE ms_sim)

mainstay_test(sim_cluster_test SRCS cluster_test.cc history_id_test.cc recovery_test.cc DEPS sim TIMEOUT 900)

# The swarm: ten minutes of a core with fixed seeds; tools/soak runs fresh ones. A sanitizer makes it twenty times as slow.
function(swarm name seeds)
  if(MAINSTAY_SANITIZER)
    set(seeds 6)
  endif()
  add_test(NAME ${name} COMMAND mainstay_sim --seeds ${seeds} ${ARGN})
  set_tests_properties(${name} PROPERTIES TIMEOUT 1800 COST 1000)  # the longest tests start first
  mainstay_sanitized(${name})
endfunction()
swarm(sim_swarm 2500)
swarm(sim_swarm_of_five 1500 --members 5)
# Another process hashes and allocates at other addresses: the run must not notice.
add_test(NAME sim_repeats COMMAND bash -c
  "run() { $<TARGET_FILE:mainstay_sim> --seed 7 | grep -o 'trace.*'; }; a=$(run); [ -n \"$a\" ] && [ \"$a\" = \"$(run)\" ]")
