# run.py is not a CTest test, because it needs root and external tools.
mainstay_script_test(recipes recipes_test.py)
mainstay_script_test(hardening hardening_test.py)
if(NOT CMAKE_CROSSCOMPILING)
  mainstay_script_test(server_only server_only_test.sh
    ARGS -DCMAKE_PREFIX_PATH=${CMAKE_PREFIX_PATH} -DBoost_USE_STATIC_LIBS=${Boost_USE_STATIC_LIBS} EXTENDED)
  mainstay_script_test(compiler_cache compiler_cache_test.sh
    ARGS -DCMAKE_PREFIX_PATH=${CMAKE_PREFIX_PATH} -DBoost_USE_STATIC_LIBS=${Boost_USE_STATIC_LIBS} EXTENDED)
endif()

mainstay_add_test(reference_pages COMMAND ${CMAKE_SOURCE_DIR}/tools/dev write_reference --check ${CMAKE_BINARY_DIR}/bin EXTENDED)

# The example is built with plain flags, so it cannot link an instrumented library.
if(NOT MAINSTAY_SANITIZER AND NOT MAINSTAY_COVERAGE)
  mainstay_script_test(client_package client_test.py TIMEOUT 600 EXTENDED)
endif()
