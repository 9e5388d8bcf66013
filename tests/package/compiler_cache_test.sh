#!/usr/bin/env bash
# Usage: compiler_cache_test.sh BIN_DIR [CMAKE_OPTION...]
#
# Checks that a new checkout takes its object files from the ccache that another checkout has filled,
# and still notices changes to its own files. The build of the packages must give the same object file
# with and without ccache.
set -euo pipefail
shift
options=("$@")
command -v ccache >/dev/null || { echo "skipped: ccache is not installed"; exit 77; }
root=$(realpath "$(dirname "$0")/../..")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
# The machine's own settings must not decide the result.
unset "${!CCACHE_@}"
export CCACHE_DIR=$work/cache CCACHE_CONFIGPATH=/dev/null

# build_library CHECKOUT PRESET: copies the source to the new directory CHECKOUT, and builds one small library.
build_library() {
  mkdir -p "$1"
  cp -r "$root"/{CMakeLists.txt,CMakePresets.json,deploy,include,proto,src,tools} "$1"
  cmake -S "$1" --preset "$2" -DMAINSTAY_TOOLS=OFF "${options[@]}" >/dev/null
  cmake --build "$1/build/$2" --target ms_lazy_curl
}

# expect_rebuild CHECKOUT: fails unless the build in CHECKOUT notices an error in the library's source.
expect_rebuild() {
  echo '#error' >>"$1/src/base/fetch/lazy_curl.cc"
  if cmake --build "$1/build/release" --target ms_lazy_curl >/dev/null; then echo "$1 missed a change"; exit 1; fi
}

build_library "$work/first" release
ccache --zero-stats
build_library "$work/another/second" release
ccache --print-stats | grep -Px '(direct|preprocessed)_cache_hit\t1' || { echo "the second checkout missed the cache"; exit 1; }
expect_rebuild "$work/another/second"

build_library "$work/first copy" release
build_library "$work/second copy" release
expect_rebuild "$work/second copy"

build_library "$work/cached" optimized
CCACHE_DISABLE=1 build_library "$work/uncached" optimized
for checkout in cached uncached; do
  ar p "$work/$checkout/build/optimized/src/base/fetch/libms_lazy_curl.a" >"$work/$checkout.o"
done
cmp "$work"/{cached,uncached}.o
