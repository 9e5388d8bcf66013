foreach(name anonymous certificates files guarantees withdrawn)
  mainstay_script_test(access_${name} ${name}_test.py)
endforeach()
