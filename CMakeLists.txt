# The top-level build file of Mainstay. docs/dev/source-layout.md describes the libraries and
# the dependencies that are allowed between them. tools/dev check_layers enforces those rules.
cmake_minimum_required(VERSION 4.4)
project(mainstay VERSION 0.6.0 LANGUAGES C CXX)

# The arm64 packages are built with Debian's cross compiler, which is older. See docs/dev/build.md.
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU" AND CMAKE_CXX_COMPILER_VERSION VERSION_LESS 16 AND NOT CMAKE_CROSSCOMPILING)
  message(FATAL_ERROR "Mainstay needs GCC 16, but ${CMAKE_CXX_COMPILER} is version ${CMAKE_CXX_COMPILER_VERSION}. "
    "Put GCC 16 first in the PATH, and configure again with --fresh. See docs/dev/build.md.")
endif()

set(CMAKE_CXX_STANDARD 23)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)
if(NOT CMAKE_BUILD_TYPE)
  set(CMAKE_BUILD_TYPE RelWithDebInfo)
endif()

option(MAINSTAY_WERROR "Treat compiler warnings as errors" OFF)
# CI sets this environment variable, so that all of its builds reject warnings.
if(DEFINED ENV{MAINSTAY_WERROR})
  set(MAINSTAY_WERROR $ENV{MAINSTAY_WERROR})
endif()
option(MAINSTAY_TOOLS "Build the command-line tools, the proxy and the client library" ON)
include(CMakeDependentOption)
cmake_dependent_option(MAINSTAY_TESTS "Build the tests (requires GoogleTest)" ON MAINSTAY_TOOLS OFF)
option(Boost_USE_STATIC_LIBS "Link Boost.JSON statically" ON)
option(MAINSTAY_OPTIMIZE_ALL "Fully optimize the tools and all rarely used code too, which slows the build" OFF)
option(MAINSTAY_FUZZERS "Build the fuzzers, and count edges in all libraries (Clang only)" OFF)
option(MAINSTAY_FAILPOINTS "Compile in the failpoints and the planted faults, with which tests can break the server" OFF)
option(MAINSTAY_COVERAGE "Record which lines the tests execute (Clang only)" OFF)
# Parsing headers takes most of the compile time, so each target is compiled as one translation unit.
# File-local names must therefore be unique within their directory. For clangd, configure with
# -DCMAKE_UNITY_BUILD=OFF to get a compile command for each source file.
option(CMAKE_UNITY_BUILD "Compile each target as one translation unit" ON)
set(CMAKE_UNITY_BUILD_BATCH_SIZE 0)
set(MAINSTAY_SANITIZER "" CACHE STRING "Sanitizer to build with: address (includes UBSan), thread, or empty for none")

find_program(CCACHE ccache)
if(CCACHE)
  set(CMAKE_C_COMPILER_LAUNCHER ${CCACHE})
  set(CMAKE_CXX_COMPILER_LAUNCHER ${CCACHE})
  # Without a base directory, ccache compiles everything again for each new checkout. Two cases get none:
  # - The packages must be the same without ccache, but a base directory changes the paths in object files.
  # - ccache 4.7 leaves a path that needs escaping in its dependency files. Ninja would then watch the
  #   files of another checkout, and miss changes in this one.
  if(NOT MAINSTAY_OPTIMIZE_ALL AND "${CMAKE_SOURCE_DIR}${CMAKE_BINARY_DIR}" MATCHES "^[-+./0-9A-Z_a-z]+$")
    list(PREPEND CMAKE_CXX_COMPILER_LAUNCHER env CCACHE_BASEDIR=${CMAKE_SOURCE_DIR} CCACHE_NOHASHDIR=1)
  endif()
endif()

include(tools/cmake/mainstay.cmake)

enable_testing()
add_subdirectory(proto)
add_subdirectory(src)
add_subdirectory(deploy)
if(MAINSTAY_TESTS)
  add_subdirectory(tests)
endif()
