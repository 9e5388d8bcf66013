add_executable(floor floor.cc link.cc)
target_include_directories(floor PRIVATE ${CMAKE_SOURCE_DIR})
target_link_libraries(floor PRIVATE ms_x509 OpenSSL::SSL)

mainstay_script_test(bench_floor floor_test.py)
