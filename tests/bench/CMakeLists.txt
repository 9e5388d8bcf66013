# The two load generators of the benchmarks.
pkg_check_modules(NGHTTP2 REQUIRED IMPORTED_TARGET libnghttp2)
find_package(OpenSSL REQUIRED)

add_executable(load load/load.cc load/streams.cc load/unary.cc load/watchers.cc grpc_client.cc)
add_executable(kubeload
  kubeload/main.cc kubeload/meta.cc kubeload/mix.cc kubeload/objects.cc kubeload/pod_template.cc kubeload/random.cc
  kubeload/store_client.cc kubeload/watch_caches.cc grpc_client.cc)
# The load generators share the CPUs with the server, so they should use as little CPU time as possible.
pkg_check_modules(JEMALLOC IMPORTED_TARGET jemalloc)
foreach(generator load kubeload)
  target_include_directories(${generator} PRIVATE ${CMAKE_SOURCE_DIR})
  target_link_libraries(${generator} PRIVATE ms_common ms_env PkgConfig::NGHTTP2 OpenSSL::SSL)
  if(JEMALLOC_FOUND AND NOT MAINSTAY_SANITIZER)
    target_link_libraries(${generator} PRIVATE PkgConfig::JEMALLOC)
  endif()
endforeach()

# The scorecard measures the client library with this program.
add_executable(library_load library_load.cc)
target_link_libraries(library_load PRIVATE ms_client)

# The year run starts its members with high counters, and moves their wall clock.
add_executable(aged_member year/aged_member.cc)
target_link_libraries(aged_member PRIVATE ms_datadir)
if(NOT MAINSTAY_SANITIZER)
  add_library(shifted_clock MODULE year/shifted_clock.cc)
  target_link_libraries(shifted_clock PRIVATE mainstay_flags)
  set_target_properties(shifted_clock PROPERTIES LIBRARY_OUTPUT_DIRECTORY ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
endif()

mainstay_script_test(bench_generators generators_test.py EXTENDED)
mainstay_script_test(bench_scorecard scorecard_test.py EXTENDED)
mainstay_script_test(bench_endurance endurance_test.py EXTENDED)
mainstay_script_test(bench_year year_test.py EXTENDED)
mainstay_script_test(bench_scale scale_test.py EXTENDED)
mainstay_script_test(bench_past past_test.py EXTENDED)
