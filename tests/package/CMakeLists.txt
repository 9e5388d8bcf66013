# ./run is not a CTest test, because it needs root and external tools.
find_package(Python3 COMPONENTS Interpreter)
if(Python3_FOUND)
  add_test(NAME recipes COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/recipes_test.py ${CMAKE_BINARY_DIR}/bin)
  mainstay_sanitized(recipes)
  set_tests_properties(recipes PROPERTIES TIMEOUT 120 LABELS integration)

  add_test(NAME reference_pages COMMAND ${CMAKE_SOURCE_DIR}/tools/write_reference --check ${CMAKE_BINARY_DIR}/bin)
  mainstay_sanitized(reference_pages)
  set_tests_properties(reference_pages PROPERTIES TIMEOUT 600 LABELS integration)

  # The example is built with plain flags, so it cannot link an instrumented library.
  if(NOT MAINSTAY_SANITIZER)
    add_test(NAME client_package COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/client_test.py ${CMAKE_BINARY_DIR}/bin)
    set_tests_properties(client_package PROPERTIES TIMEOUT 600 LABELS integration)
  endif()
endif()
