add_executable(damage_store damage_store.cc)
target_link_libraries(damage_store PRIVATE ms_storage)

find_package(Python3 COMPONENTS Interpreter)
if(NOT Python3_FOUND)
  return()
endif()
foreach(name requests startup tools)
  add_test(NAME operator_${name}
    COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/${name}_test.py ${CMAKE_BINARY_DIR}/bin)
  mainstay_sanitized(operator_${name})
  set_tests_properties(operator_${name} PROPERTIES TIMEOUT 300 LABELS integration)
endforeach()
