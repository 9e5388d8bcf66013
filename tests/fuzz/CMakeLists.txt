# libFuzzer is clang's.
if(NOT MAINSTAY_FUZZERS)
  return()
endif()
add_custom_target(fuzzers)

# mainstay_fuzzer(name SRCS x_fuzz.cc the-code-under-test.cc... DEPS our-libraries... LIBS foreign-targets...)
# The code under test is compiled in, so that the fuzzer sees its branches. The ctest <name> (label fuzz) is a short run;
# tools/fuzz makes long ones.
function(mainstay_fuzzer name)
  cmake_parse_arguments(ARG "" "" "SRCS;DEPS;LIBS" ${ARGN})
  add_executable(${name} ${ARG_SRCS})
  target_include_directories(${name} PRIVATE ${CMAKE_SOURCE_DIR})
  target_compile_options(${name} PRIVATE -fsanitize=fuzzer,address,undefined -fno-sanitize-recover=undefined)
  target_link_options(${name} PRIVATE -fsanitize=fuzzer,address,undefined)
  target_link_libraries(${name} PRIVATE mainstay_flags ${ARG_LIBS})
  foreach(dep ${ARG_DEPS})
    target_link_libraries(${name} PRIVATE ms_${dep})
  endforeach()
  add_dependencies(fuzzers ${name})
  add_test(NAME ${name} COMMAND ${name} -seed=1 -runs=200000 -max_total_time=20 -timeout=10 -rss_limit_mb=2048)
  set_tests_properties(${name} PROPERTIES TIMEOUT 120 LABELS fuzz)
endfunction()

file(GLOB folders RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} ${CMAKE_CURRENT_SOURCE_DIR}/*/CMakeLists.txt)
foreach(folder ${folders})
  get_filename_component(folder ${folder} DIRECTORY)
  add_subdirectory(${folder})
endforeach()
