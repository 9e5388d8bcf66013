# Defines the target static_programs, which links the object files of the programs a second time, into static binaries in
# static/bin. The default build leaves it out. See docs/dev/build.md.
include(ExternalProject)
set(static_dir ${CMAKE_BINARY_DIR}/static)

# Debian has no static library of fmt, spdlog or libzip, and its libcurl needs LDAP, Kerberos, SSH and GnuTLS. These four
# are therefore built from Debian's source packages. So is Debian 13's OpenSSL, because Debian 12's is too old.
add_custom_command(OUTPUT ${static_dir}/source/unpacked COMMENT "Downloading Debian's source packages"
  COMMAND ${CMAKE_CURRENT_LIST_DIR}/unpack_debian source ${static_dir}/source curl fmtlib libzip spdlog
  COMMAND ${CMAKE_CURRENT_LIST_DIR}/unpack_debian source13 ${static_dir}/source openssl
  COMMAND ${CMAKE_COMMAND} -E touch ${static_dir}/source/unpacked)
add_custom_target(static_sources DEPENDS ${static_dir}/source/unpacked)

# Builds the source package `name` with our hardening options and the given CMake settings. The result is
# static/lib/<name>/lib<library>.a.
function(mainstay_build_from_source name library)
  get_directory_property(flags COMPILE_OPTIONS)
  list(JOIN flags " " flags)
  set(settings ${ARGN} BUILD_SHARED_LIBS=OFF CMAKE_BUILD_TYPE=None CMAKE_POSITION_INDEPENDENT_CODE=ON
    CMAKE_ARCHIVE_OUTPUT_DIRECTORY=${static_dir}/lib/${name} CMAKE_TOOLCHAIN_FILE=${CMAKE_TOOLCHAIN_FILE})
  # CMake 4 otherwise refuses the sources of Debian 12, which ask for the policies of older versions.
  list(APPEND settings CMAKE_POLICY_VERSION_MINIMUM=3.5)
  # The launcher for C++ may be a list, which would split the setting.
  foreach(language C CXX)
    list(APPEND settings "CMAKE_${language}_FLAGS=-O2 -DNDEBUG -D_GLIBCXX_ASSERTIONS ${flags}"
      CMAKE_${language}_COMPILER_LAUNCHER=${CMAKE_C_COMPILER_LAUNCHER})
  endforeach()
  list(TRANSFORM settings PREPEND -D)
  set(archive ${static_dir}/lib/${name}/lib${library}.a)
  ExternalProject_Add(static_${name} DEPENDS static_sources EXCLUDE_FROM_ALL ON
    PREFIX ${static_dir}/work SOURCE_DIR ${static_dir}/source/${name} DOWNLOAD_COMMAND "" INSTALL_COMMAND ""
    CMAKE_ARGS ${settings} BUILD_BYPRODUCTS ${archive} LOG_CONFIGURE ON LOG_BUILD ON LOG_OUTPUT_ON_FAILURE ON)
  set(own_archives ${own_archives} ${archive} PARENT_SCOPE)
endfunction()

# Without HAVE_POLL_FINE, a cross-compiled libcurl 7.88 uses select(), which fails for file descriptors above 1023.
mainstay_build_from_source(curl curl HTTP_ONLY=ON CURL_USE_OPENSSL=ON USE_NGHTTP2=ON CURL_CA_BUNDLE=none CURL_CA_PATH=none
  BUILD_CURL_EXE=OFF BUILD_EXAMPLES=OFF BUILD_LIBCURL_DOCS=OFF BUILD_MISC_DOCS=OFF BUILD_TESTING=OFF
  CURL_BROTLI=OFF CURL_ZLIB=OFF CURL_ZSTD=OFF CURL_USE_LIBPSL=OFF CURL_USE_LIBSSH2=OFF USE_LIBIDN2=OFF
  CURL_DISABLE_ALTSVC=ON CURL_DISABLE_COOKIES=ON CURL_DISABLE_DOH=ON CURL_DISABLE_HSTS=ON CURL_DISABLE_NETRC=ON
  CURL_DISABLE_NTLM=ON CURL_DISABLE_OPENSSL_AUTO_LOAD_CONFIG=ON HAVE_POLL_FINE=1)
mainstay_build_from_source(fmtlib fmt FMT_DOC=OFF FMT_TEST=OFF)
mainstay_build_from_source(libzip zip BUILD_DOC=OFF BUILD_EXAMPLES=OFF BUILD_OSSFUZZ=OFF BUILD_REGRESS=OFF BUILD_TOOLS=OFF
  ENABLE_GNUTLS=OFF ENABLE_LZMA=OFF ENABLE_MBEDTLS=OFF ENABLE_OPENSSL=OFF)
mainstay_build_from_source(spdlog spdlog SPDLOG_BUILD_EXAMPLE=OFF SPDLOG_FMT_EXTERNAL=ON)

# All other code is compiled with the machine's headers of OpenSSL, because its versions 3.x have one ABI. OpenSSL
# records its compiler flags and the time in the library, so they must be the same in each build, and contain no path.
get_directory_property(openssl_flags COMPILE_OPTIONS)
list(FILTER openssl_flags EXCLUDE REGEX "^-g|^-ffile-prefix-map")
list(JOIN openssl_flags " " openssl_flags)
cmake_host_system_information(RESULT processors QUERY NUMBER_OF_LOGICAL_CORES)
set(openssl_archives ${static_dir}/lib/openssl/libcrypto.a ${static_dir}/lib/openssl/libssl.a)
ExternalProject_Add(static_openssl DEPENDS static_sources EXCLUDE_FROM_ALL ON
  PREFIX ${static_dir}/work SOURCE_DIR ${static_dir}/source/openssl BINARY_DIR ${static_dir}/lib/openssl
  CONFIGURE_COMMAND perl <SOURCE_DIR>/Configure linux-${CMAKE_SYSTEM_PROCESSOR} --prefix=/usr --openssldir=/usr/lib/ssl
    no-apps no-docs no-dso no-legacy no-quic no-shared no-tests enable-ec_nistp_64_gcc_128
    CC=${CMAKE_C_COMPILER} AR=${CMAKE_AR} RANLIB=${CMAKE_RANLIB} "CFLAGS=-O2 ${openssl_flags}"
  BUILD_COMMAND ${CMAKE_COMMAND} -E env SOURCE_DATE_EPOCH=1 make -j${processors} build_libs
  DOWNLOAD_COMMAND "" INSTALL_COMMAND "" BUILD_BYPRODUCTS ${openssl_archives}
  LOG_CONFIGURE ON LOG_BUILD ON LOG_OUTPUT_ON_FAILURE ON)
list(APPEND own_archives ${openssl_archives})

add_library(ms_static_runtime OBJECT EXCLUDE_FROM_ALL ${CMAKE_SOURCE_DIR}/src/base/env/static_runtime.cc)
target_link_libraries(ms_static_runtime PRIVATE mainstay_flags)
target_link_options(ms_static_runtime INTERFACE
  LINKER:--wrap=dlopen,--wrap=_Unwind_Backtrace,--wrap=X509_get_default_cert_file,--wrap=X509_get_default_cert_dir)

add_custom_target(static_programs)
foreach(program ${programs})
  add_executable(static_${program} EXCLUDE_FROM_ALL $<TARGET_OBJECTS:${program}>)
  get_target_property(libraries ${program} LINK_LIBRARIES)
  target_link_libraries(static_${program} PRIVATE ms_static_runtime ${libraries})
  set_target_properties(static_${program} PROPERTIES
    OUTPUT_NAME ${program} RUNTIME_OUTPUT_DIRECTORY ${static_dir}/bin SKIP_BUILD_RPATH ON
    CXX_LINKER_LAUNCHER "${CMAKE_CURRENT_LIST_DIR}/link_static;${static_dir};${CMAKE_OBJCOPY}"
    LINK_DEPENDS "${CMAKE_CURRENT_LIST_DIR}/link_static;${CMAKE_CURRENT_LIST_DIR}/archives.py;${own_archives}")
  add_dependencies(static_programs static_${program})
endforeach()
