mainstay_test(kube_test SRCS encoding_test.cc layout_test.cc objects_test.cc revert_test.cc specs_test.cc DEPS kube kube_fields)
