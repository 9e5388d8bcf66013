# The hardening options that the OpenSSF's "Compiler Options Hardening Guide for C and C++" recommends.
# They apply to every target. docs/SECURITY.md lists them, and the test `hardening` checks the programs.

include(CheckPIESupported)
check_pie_supported()
set(CMAKE_POSITION_INDEPENDENT_CODE ON)
# CMake compiles libraries with -fPIC, which alone would forbid inlining their public functions.
add_compile_options(-fno-semantic-interposition)

add_compile_definitions(_GLIBCXX_ASSERTIONS)
add_compile_options(-fstack-protector-strong -fstack-clash-protection -Wformat -Werror=format-security)
if(CMAKE_SYSTEM_PROCESSOR MATCHES "^(x86_64|AMD64)$")
  add_compile_options(-fcf-protection=full)
elseif(CMAKE_SYSTEM_PROCESSOR MATCHES "^(aarch64|arm64)$")
  add_compile_options(-mbranch-protection=standard)
endif()
add_link_options(LINKER:-z,relro LINKER:-z,now LINKER:-z,noexecstack)

# These options would hide from a sanitizer the very faults that it looks for.
if(NOT MAINSTAY_SANITIZER)
  add_compile_options(-fno-strict-overflow -fno-strict-aliasing)
  # A distribution's flags may already define a lower level. The C library ignores it in unoptimized code.
  add_compile_options(-U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=3)
endif()
