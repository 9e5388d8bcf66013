# The compiler flags for all targets, and the functions that define libraries, tools and tests.

# Full debug information slows the build, so only a plain Debug build has it. The others have what
# stack traces need.
if(NOT CMAKE_BUILD_TYPE STREQUAL "Debug" OR MAINSTAY_SANITIZER OR MAINSTAY_COVERAGE)
  add_compile_options(-g1)
endif()
# Keep the path of the checkout out of the object files, so that several checkouts can share a ccache.
add_compile_options(-ffile-prefix-map=${CMAKE_SOURCE_DIR}/=)
if(MAINSTAY_FAILPOINTS)
  add_compile_definitions(MAINSTAY_FAILPOINTS)
endif()

include(${CMAKE_CURRENT_LIST_DIR}/hardening.cmake)

# Debian's Abseil includes <ciso646>, which libstdc++ reports with #warning.
add_compile_options(-Wno-cpp)
# One of its assertions uses uintptr_t without including a header for it.
if(CMAKE_BUILD_TYPE STREQUAL "Debug")
  add_compile_options("SHELL:-include stdint.h")
endif()

find_package(Threads REQUIRED)
find_package(absl REQUIRED)
find_package(fmt REQUIRED)
# Only protobuf's own package knows which Abseil libraries it needs. Debian does not ship that package.
find_package(Protobuf CONFIG QUIET)
if(NOT Protobuf_FOUND)
  find_package(Protobuf REQUIRED)
endif()
if(MAINSTAY_TESTS)
  find_package(GTest REQUIRED)
endif()
find_package(PkgConfig REQUIRED)
find_package(Python3 3.11 COMPONENTS Interpreter QUIET)

add_library(mainstay_flags INTERFACE)
target_include_directories(mainstay_flags INTERFACE ${CMAKE_SOURCE_DIR}/src ${CMAKE_SOURCE_DIR}/include)
target_compile_options(mainstay_flags INTERFACE
  -Wall -Wextra -Wshadow -Wconversion -Wnon-virtual-dtor -Wimplicit-fallthrough
  -fno-omit-frame-pointer)
if(CMAKE_CXX_COMPILER_ID MATCHES "Clang")
  target_compile_options(mainstay_flags INTERFACE -Wthread-safety)
  # Clang uses Debian's libstdc++ by default, and reports a deprecated function inside std::stable_sort of version 12.
  target_compile_options(mainstay_flags INTERFACE -Wno-deprecated-declarations)
else()
  # A unity build includes each source file like a header, so GCC would warn about every class that
  # has a member whose type is in an unnamed namespace.
  target_compile_options(mainstay_flags INTERFACE -Wno-subobject-linkage)
endif()
if(MAINSTAY_WERROR)
  target_compile_options(mainstay_flags INTERFACE -Werror)
endif()
if(MAINSTAY_SANITIZER STREQUAL "address")
  add_compile_options("SHELL:-include ${CMAKE_CURRENT_LIST_DIR}/abseil_as_installed.h")
  add_compile_options(-fsanitize=address,undefined -fno-sanitize-recover=undefined)
  add_link_options(-fsanitize=address,undefined)
elseif(MAINSTAY_SANITIZER STREQUAL "thread")
  # CI does not make this build, so its compile time matters less than the speed of its tests.
  add_compile_options(-fsanitize=thread -O1)
  add_link_options(-fsanitize=thread)
endif()
if(MAINSTAY_FUZZERS)
  # These counters guide libFuzzer. The path is relative, so that several checkouts can share a ccache.
  file(RELATIVE_PATH foreign_functions ${CMAKE_BINARY_DIR} ${CMAKE_CURRENT_LIST_DIR}/foreign_functions.txt)
  target_compile_options(mainstay_flags INTERFACE
    -fsanitize-coverage=inline-8bit-counters,pc-table,trace-cmp -fsanitize-coverage-ignorelist=${foreign_functions})
endif()
if(MAINSTAY_COVERAGE)
  # Counter relocation lets a process keep its counters in a memory-mapped file. The counters
  # therefore survive SIGKILL, which is how many tests end a server. The file is named by
  # $LLVM_PROFILE_FILE, and without that variable the counters are discarded. Atomic counters are
  # requested with -mllvm, because ccache 4.7 does not know -fprofile-update.
  target_compile_options(mainstay_flags INTERFACE
    -fprofile-instr-generate=/dev/null -fcoverage-mapping
    "SHELL:-mllvm -runtime-counter-relocation" "SHELL:-mllvm -instrprof-atomic-counter-update-all")
  add_link_options(-fprofile-instr-generate)
endif()
target_link_libraries(mainstay_flags INTERFACE Threads::Threads)

# Finding mold is not enough, because version 2.40 cannot read the linker scripts of GCC 16.
include(CheckLinkerFlag)
check_linker_flag(CXX -fuse-ld=mold MOLD_WORKS)
if(MOLD_WORKS AND NOT CMAKE_CROSSCOMPILING)
  add_link_options(-fuse-ld=mold)
endif()

# Lowers the optimization of a library that does little or no work for each read, write or watch event.
# -O1 saves about 30% of the compile time. -Og saves 40%, and suffices for the command-line tools.
# The packages are built with MAINSTAY_OPTIMIZE_ALL, and so without this saving.
# All other libraries are appended to the global property MAINSTAY_HOT_LIBRARIES.
function(mainstay_choose_optimization target)
  if(target MATCHES "^ms_(cli|ctl|diff|history|pod|session|undo|utl)$")
    set(level -Og)
  elseif(target MATCHES "^ms_(admin|backup|bootstrap|config|fetch|main|objstore|profile|proto.*|repair|shadow|takeover|x509)$")
    set(level -O1)
  else()
    set_property(GLOBAL APPEND PROPERTY MAINSTAY_HOT_LIBRARIES ${target})
    return()
  endif()
  if(NOT MAINSTAY_OPTIMIZE_ALL)
    target_compile_options(${target} PRIVATE $<$<CONFIG:RelWithDebInfo>:${level}>)
  endif()
endfunction()

# mainstay_library(<name> SRCS <file>... DEPS <Mainstay library>... LIBS <external target>...)
#
# Defines the static library ms_<name> for one directory of src/. A build with tests also links the
# library on its own, as <name>_link_test, and so fails if a dependency is missing from DEPS or LIBS.
function(mainstay_library name)
  cmake_parse_arguments(ARG "" "" "SRCS;DEPS;LIBS" ${ARGN})
  set(target ms_${name})
  add_library(${target} STATIC ${ARG_SRCS})
  target_link_libraries(${target} PUBLIC $<BUILD_INTERFACE:mainstay_flags>)
  foreach(dep ${ARG_DEPS})
    target_link_libraries(${target} PUBLIC ms_${dep})
  endforeach()
  target_link_libraries(${target} PUBLIC ${ARG_LIBS})
  mainstay_choose_optimization(${target})
  # Optimizing instrumented code doubles the compile time, and CI runs only a few tests under
  # AddressSanitizer. That build optimizes only the libraries in which those tests spend the most time.
  if(MAINSTAY_SANITIZER STREQUAL "address" AND name MATCHES "^(backend|common|env|mvcc|wal)$")
    target_compile_options(${target} PRIVATE -O1)
  endif()

  if(NOT MAINSTAY_TESTS)
    return()
  endif()
  set(main ${CMAKE_BINARY_DIR}/link_test_main.cc)
  if(NOT EXISTS ${main})
    file(WRITE ${main} "int main() { return 0; }\n")
  endif()
  add_executable(${name}_link_test ${main})
  target_link_libraries(${name}_link_test PRIVATE $<LINK_LIBRARY:WHOLE_ARCHIVE,${target}>)
endfunction()

# mainstay_tool(<name> <Mainstay library>)
#
# Defines a command-line tool from main.cc and the library. tools/cmake/link_tool links it, except
# without Python, and in a sanitizer build, which must be able to tell gRPC's code from ours.
function(mainstay_tool name library)
  add_executable(${name} main.cc)
  target_link_libraries(${name} PRIVATE ms_${library} ms_tls_offer)
  if(Python3_FOUND AND NOT MAINSTAY_SANITIZER)
    set(script ${CMAKE_CURRENT_FUNCTION_LIST_DIR}/link_tool)
    add_dependencies(${name} ms_lazy_curl)
    set(stand_ins $<TARGET_FILE:ms_lazy_curl>)
    if(TARGET ms_static_fmt)
      add_dependencies(${name} ms_static_fmt)
      list(APPEND stand_ins $<TARGET_FILE:ms_static_fmt>)
    endif()
    set_target_properties(${name} PROPERTIES
      CXX_LINKER_LAUNCHER "${Python3_EXECUTABLE};-B;${script};${CMAKE_OBJCOPY};${stand_ins};--"
      LINK_DEPENDS "${script};${CMAKE_CURRENT_FUNCTION_LIST_DIR}/archives.py;${stand_ins}")
  endif()
endfunction()

# mainstay_add_test(<name> COMMAND <word>... [TIMEOUT <seconds>] [EXTENDED] [QUICK <argument>...])
#
# Registers a ctest test, and labels it with its tier. docs/dev/tests.md describes the tiers.
#
# A test belongs to the quick tier by default. EXTENDED moves it to the extended tier. QUICK does the
# same, but leaves a short form in the quick tier: the test <name>_quick, which adds these arguments.
#
# The default timeout is 300 seconds. A sanitizer or coverage build gets ten times as long.
function(mainstay_add_test name)
  cmake_parse_arguments(ARG "EXTENDED" "TIMEOUT" "COMMAND;QUICK" ${ARGN})
  if(NOT ARG_TIMEOUT)
    set(ARG_TIMEOUT 300)
  endif()
  set(tier quick)
  if(ARG_EXTENDED OR ARG_QUICK)
    set(tier extended)
  endif()
  if(ARG_QUICK)
    mainstay_add_test(${name}_quick COMMAND ${ARG_COMMAND} ${ARG_QUICK} TIMEOUT ${ARG_TIMEOUT})
  endif()
  if(MAINSTAY_SANITIZER OR MAINSTAY_COVERAGE)
    math(EXPR ARG_TIMEOUT "${ARG_TIMEOUT} * 10")
  endif()
  add_test(NAME ${name} COMMAND ${ARG_COMMAND})
  # The COST makes ctest start the tests with the longest timeouts first.
  set_tests_properties(${name} PROPERTIES LABELS ${tier} TIMEOUT ${ARG_TIMEOUT} COST ${ARG_TIMEOUT})
  # A script that lacks a tool exits with status 77. In CI, that is a failure.
  if("$ENV{CI}" STREQUAL "")
    set_tests_properties(${name} PROPERTIES SKIP_RETURN_CODE 77)
  endif()
endfunction()

# mainstay_script_test(<name> <script> [ARGS <argument>...] [<option of mainstay_add_test>...])
#
# Registers a shell script (*.sh) or a Python script as one ctest test. The script receives the
# directory of the binaries and then ARGS. If it needs a helper program in the quick tier, make the
# target quick_tier depend on that program.
function(mainstay_script_test name script)
  set(interpreter ${CMAKE_SOURCE_DIR}/tools/dev python)
  if(script MATCHES "\\.sh$")
    set(interpreter bash)
  endif()
  list(REMOVE_ITEM ARGN ARGS)
  mainstay_add_test(${name} COMMAND ${interpreter} ${CMAKE_CURRENT_SOURCE_DIR}/${script} ${CMAKE_BINARY_DIR}/bin ${ARGN})
endfunction()

# mainstay_test(<name> SRCS <file>... DEPS <Mainstay library>... LIBS <external target>...
#               [TIMEOUT <seconds>] [EXTENDED] [SLOW_CASES <pattern>...] [OPTIMIZE] [ON_DEMAND])
#
# Defines a GoogleTest binary and registers it with mainstay_add_test(). The quick tier does not build
# an EXTENDED binary. The SLOW_CASES run in the extended tier, as the test <name>_slow.
#
# The test's own code is not optimized, because that would cost more compile time than it saves in run
# time. Pass OPTIMIZE for a test that spends much time in its own code, such as a reference model.
#
# Pass ON_DEMAND for a test that needs other software. The default build and ctest leave it out.
function(mainstay_test name)
  cmake_parse_arguments(ARG "EXTENDED;OPTIMIZE;ON_DEMAND" "TIMEOUT" "SRCS;DEPS;LIBS;SLOW_CASES" ${ARGN})
  add_executable(${name} ${ARG_SRCS})
  if(MAINSTAY_SANITIZER OR NOT ARG_OPTIMIZE)
    target_compile_options(${name} PRIVATE -O0)
  endif()
  target_link_libraries(${name} PRIVATE mainstay_flags GTest::gtest GTest::gmock GTest::gtest_main ${ARG_LIBS})
  foreach(dep ${ARG_DEPS})
    target_link_libraries(${name} PRIVATE ms_${dep})
  endforeach()
  target_include_directories(${name} PRIVATE ${CMAKE_SOURCE_DIR})
  if(ARG_ON_DEMAND)
    set_target_properties(${name} PROPERTIES EXCLUDE_FROM_ALL ON)
  elseif(ARG_EXTENDED)
    mainstay_add_test(${name} COMMAND ${name} EXTENDED TIMEOUT ${ARG_TIMEOUT})
  else()
    add_dependencies(quick_tier ${name})
    list(JOIN ARG_SLOW_CASES : slow_cases)
    mainstay_add_test(${name} COMMAND ${name} --gtest_filter=-${slow_cases} TIMEOUT ${ARG_TIMEOUT})
    if(slow_cases)
      mainstay_add_test(${name}_slow COMMAND ${name} --gtest_filter=${slow_cases} EXTENDED TIMEOUT ${ARG_TIMEOUT})
    endif()
  endif()
endfunction()
