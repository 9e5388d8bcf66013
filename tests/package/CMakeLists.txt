# ./run is not a CTest test, because it needs root and external tools.
find_package(Python3 COMPONENTS Interpreter)
if(Python3_FOUND)
  add_test(NAME recipes COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/recipes_test.py ${CMAKE_BINARY_DIR}/bin)
  mainstay_sanitized(recipes)
  set_tests_properties(recipes PROPERTIES TIMEOUT 120 LABELS integration)
endif()
