mainstay_test(watch_test
  SRCS event_log_test.cc hub_create_test.cc hub_delivery_test.cc hub_progress_test.cc key_index_test.cc
       response_test.cc credit_and_catch_up_test.cc store_history_test.cc ../../../property/watch/hub_property_test.cc
  DEPS watch proto TIMEOUT 240)
