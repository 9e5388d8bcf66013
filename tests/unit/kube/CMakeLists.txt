mainstay_test(kube_test SRCS layout_test.cc objects_test.cc specs_test.cc DEPS kube)
