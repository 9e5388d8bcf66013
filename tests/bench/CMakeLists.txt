# The benchmark tools: two load generators and the microbenchmarks.
pkg_check_modules(NGHTTP2 REQUIRED IMPORTED_TARGET libnghttp2)
find_package(OpenSSL REQUIRED)

add_executable(load
  load/load.cc load/options.cc load/report.cc load/requests.cc load/server_use.cc load/streams.cc load/unary.cc
  load/watchers.cc grpc_client.cc)
add_executable(kubeload
  kubeload/main.cc kubeload/meta.cc kubeload/mix.cc kubeload/objects.cc kubeload/pod_template.cc kubeload/random.cc
  kubeload/store_client.cc grpc_client.cc)
# The load generators share the CPUs with the server, so they should use as little CPU time as possible.
pkg_check_modules(JEMALLOC IMPORTED_TARGET jemalloc)
foreach(generator load kubeload)
  target_include_directories(${generator} PRIVATE ${CMAKE_SOURCE_DIR})
  target_link_libraries(${generator} PRIVATE ms_common ms_env PkgConfig::NGHTTP2 OpenSSL::SSL)
  if(JEMALLOC_FOUND AND NOT MAINSTAY_SANITIZER)
    target_link_libraries(${generator} PRIVATE PkgConfig::JEMALLOC)
  endif()
endforeach()

mainstay_script_test(bench_generators generators_test.py)
mainstay_script_test(bench_scorecard scorecard_test.py)
mainstay_script_test(bench_endurance endurance_test.py)

# The microbenchmarks are built with -DMAINSTAY_BENCH=ON. They need Debian's libbenchmark-dev.
if(MAINSTAY_BENCH)
  find_package(benchmark REQUIRED)
  pkg_check_modules(JEMALLOC REQUIRED IMPORTED_TARGET jemalloc)
  add_executable(micro
    micro/response_bench.cc micro/index_bench.cc micro/log_bench.cc micro/store_bench.cc micro/wire_bench.cc
    grpc_client.cc)
  target_include_directories(micro PRIVATE ${CMAKE_SOURCE_DIR})
  target_link_libraries(micro PRIVATE ms_mvcc ms_wal ms_etcd ms_watch ms_net PkgConfig::NGHTTP2 OpenSSL::SSL
    benchmark::benchmark_main PkgConfig::JEMALLOC)
endif()
