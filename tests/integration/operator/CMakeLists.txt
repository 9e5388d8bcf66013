add_executable(damage_store damage_store.cc)
target_link_libraries(damage_store PRIVATE ms_datadir)

foreach(name
    advice
    audit
    clients
    connections
    doctor
    history
    identity
    join
    log_limit
    quorum_loss
    quota
    requests
    snapshots
    startup
    status
    tools
    tracing
    usage
    verdict
    waits)
  mainstay_script_test(operator_${name} ${name}_test.py)
endforeach()
mainstay_script_test(operator_console console_test.py)
mainstay_script_test(operator_pod pod_test.py TIMEOUT 900)
if(MAINSTAY_SANITIZER)
  set(rss_flags --no-rss)
  set(memory_flags --no-rss --puts=3000)
  # mainstayctl gives its early probes 500 ms, of which an instrumented build needs about half.
  set_tests_properties(operator_advice PROPERTIES RUN_SERIAL ON)
endif()
mainstay_script_test(operator_memory memory_test.py ARGS ${memory_flags})
mainstay_script_test(operator_large_requests large_requests_test.py ARGS ${rss_flags} TIMEOUT 900)
