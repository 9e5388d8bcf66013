# Registers all tests with ctest. The first three check the source tree itself: its layering, the
# opening comments of its files, and that each header compiles alone.
# Registers the static checks of the source tree as tests, and adds the directory of each test suite.
add_test(NAME layers COMMAND ${CMAKE_SOURCE_DIR}/tools/check_layers)
add_test(NAME contracts COMMAND ${CMAKE_SOURCE_DIR}/tools/check_contracts)
if(NOT MAINSTAY_SANITIZER)
  add_test(NAME headers
    COMMAND ${CMAKE_SOURCE_DIR}/tools/check_headers ${CMAKE_CXX_COMPILER_LAUNCHER} ${CMAKE_CXX_COMPILER}
            -std=c++${CMAKE_CXX_STANDARD} "-I$<JOIN:$<TARGET_PROPERTY:ms_main,INCLUDE_DIRECTORIES>,;-I>"
            "-D$<JOIN:$<TARGET_PROPERTY:ms_main,COMPILE_DEFINITIONS>,;-D>"
    COMMAND_EXPAND_LISTS)
  set_tests_properties(headers PROPERTIES TIMEOUT 3600 COST 500)
endif()
foreach(suite unit golden property integration conformance package sim fuzz bench regress)
  if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${suite}/CMakeLists.txt)
    add_subdirectory(${suite})
  endif()
endforeach()
