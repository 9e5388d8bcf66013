# Fuzz targets for the code that parses untrusted input. They need libFuzzer, and therefore clang.
if(NOT MAINSTAY_FUZZERS)
  return()
endif()
add_custom_target(fuzzers)

# Defines a fuzz target:
#   mainstay_fuzzer(name SRCS x_fuzz.cc sources-under-test... DEPS our-libraries... LIBS third-party-targets...)
# List the code under test in SRCS, so that it gets coverage instrumentation. Each target is also a
# short ctest with the label "fuzz". Use tools/fuzz for long runs.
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
