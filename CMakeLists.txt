# Mainstay's build. Layers and their law: docs/architecture.md; checked by tools/check_layers.
cmake_minimum_required(VERSION 3.25)
project(mainstay VERSION 0.2.0 LANGUAGES C CXX)

set(CMAKE_CXX_STANDARD 20)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)
if(NOT CMAKE_BUILD_TYPE)
  set(CMAKE_BUILD_TYPE RelWithDebInfo)
endif()

option(MAINSTAY_WERROR "Warnings are errors" OFF)
option(MAINSTAY_TESTS "Build the tests; without them GoogleTest is not needed" ON)
option(MAINSTAY_FUZZERS "Build the libFuzzer targets (clang only)" OFF)
option(MAINSTAY_BENCH "Build the micro-benchmarks" OFF)
option(MAINSTAY_PLANTED_FAULTS "Compile in the faults that the simulator must find (preset mutation)" OFF)
# Reading headers is four fifths of what a source file costs, so each target is compiled as one file. Names with internal
# linkage must therefore be unique within their folder. -DCMAKE_UNITY_BUILD=OFF gives clangd one command for each file.
option(CMAKE_UNITY_BUILD "Compile each target as one file" ON)
set(CMAKE_UNITY_BUILD_BATCH_SIZE 0)
set(MAINSTAY_SANITIZER "" CACHE STRING "address (with undefined), thread, or empty")

find_program(CCACHE ccache)
if(CCACHE)
  set(CMAKE_CXX_COMPILER_LAUNCHER ${CCACHE})
endif()

include(tools/cmake/mainstay.cmake)

enable_testing()
add_subdirectory(proto)
add_subdirectory(src)
add_subdirectory(deploy)
if(MAINSTAY_TESTS)
  add_subdirectory(tests)
endif()
