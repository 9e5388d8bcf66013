#!/usr/bin/env bash
# Usage: server_only_test.sh BIN_DIR [CMAKE_OPTION...]
#
# Checks that a build with -DMAINSTAY_TOOLS=OFF neither looks for the tools' dependencies nor links
# them. The complete build that contains BIN_DIR shows that each pattern can match.
set -euo pipefail
complete=$1/..
shift
build=$(mktemp -d)
trap 'rm -rf "$build"' EXIT
cmake -S "$(dirname "$0")/../.." -B "$build" -G Ninja -DMAINSTAY_TOOLS=OFF "$@"

for pattern in '^gRPC_DIR' '^GRPC_CPP_PLUGIN' '^NCURSES_' '^LIBZIP_' '^MAINSTAY_CHART_JS' '^GTest_DIR'; do
  grep -q "$pattern" "$complete/CMakeCache.txt" || { echo "the complete build has no $pattern"; exit 1; }
  if grep "$pattern" "$build/CMakeCache.txt"; then echo "the server looks for $pattern"; exit 1; fi
done
# CMake turns a library that it does not know into a plain -l option.
link=$(ninja -C "$build" -t commands -s bin/mainstay)
if grep -E '( -l|/lib)(grpc|ncurses|zip)| -lms_' <<<"$link"; then
  echo "the server links a library of the tools"
  exit 1
fi
