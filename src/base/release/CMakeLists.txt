set(source ${CMAKE_CURRENT_BINARY_DIR}/release.cc)
add_custom_target(release_source BYPRODUCTS ${source} COMMENT "Reading the commit"
  COMMAND ${CMAKE_COMMAND} -DSOURCE=${CMAKE_SOURCE_DIR} -DVERSION=${PROJECT_VERSION} -DOUTPUT=${source}
          -P ${CMAKE_CURRENT_SOURCE_DIR}/write_source.cmake)
add_library(ms_release STATIC ${source})
target_include_directories(ms_release PUBLIC ${CMAKE_SOURCE_DIR}/src)
set_target_properties(ms_release PROPERTIES UNITY_BUILD OFF)
