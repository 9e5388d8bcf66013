#!/usr/bin/env bash
# Usage: wire.sh GRPC_TEST_SERVER INTEROP_CLIENT H2SPEC [MAINSTAY]
#
# Runs the official gRPC interoperability cases and h2spec against grpc_test_server, and h2spec against MAINSTAY. Each runs
# over plaintext and over TLS.
set -u
# shellcheck source-path=SCRIPTDIR
. "$(dirname "$0")/../harness/shell/harness.sh"
test_server=${1:?usage: wire.sh GRPC_TEST_SERVER INTEROP_CLIENT H2SPEC [MAINSTAY]}
interop=${2:-} h2spec=${3:-} server=${4:-}
require "$interop" "$h2spec" openssl
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=localhost \
  -addext "subjectAltName=DNS:localhost,DNS:foo.test.google.fr,IP:127.0.0.1" \
  -keyout "$work/key.pem" -out "$work/cert.pem" 2>/dev/null || exit 1

# start_test_server [CERT KEY]: starts the server on port 0, and sets $port to the port that it prints.
start_test_server() {
  spawn grpc "$test_server" 0 "$@"
  wait_for_log grpc '^[0-9]\+$'
  port=$(grep -m 1 '^[0-9]\+$' "$work/grpc.log")
}

cases="empty_unary large_unary client_streaming server_streaming ping_pong empty_stream
  timeout_on_sleeping_server cancel_after_begin cancel_after_first_response status_code_and_message
  special_status_message custom_metadata unimplemented_method unimplemented_service"
# run_case CASE [FLAG...]: runs one case of the interop client. The client's cancel_after_begin has a race: it cancels the
# call asynchronously and then completes it, and fails if the server's correct response wins. Only that outcome is retried.
run_case() {
  for _ in 1 2 3 4 5; do
    timeout 120 "$interop" --test_case="$1" --server_host=127.0.0.1 --server_port="$port" "${@:2}" >"$work/out" 2>&1 && return
    { [ "$1" = cancel_after_begin ] && grep -q 'got error code 0, want 1' "$work/out"; } || break
  done
  return 1
}
run_interop() {
  local name=$1
  shift
  for one in $cases; do
    if ! run_case "$one" "$@"; then
      echo "FAILED $name $one"
      tail -3 "$work/out"
      failed=1
    fi
  done
  echo "$name: interop cases done"
}
# The cases 5.1/5, 5.1/8, 5.1/11 and 6.1/2 are left out. They expect an error for DATA on a stream that may be closed,
# which Mainstay drops as etcd does. The comparison in tests/go/conformance/frames covers these frames.
specs=(generic hpack http2/{3,4,5.1.1,5.1.2,5.3,5.4,5.5,7,8} http2/6.{2,3,4,5,7,8,9,10} http2/5.1/{1,2,3,4,6,7,9,10,12,13} http2/6.1/{1,3})
run_h2spec() {
  local name=$1
  shift
  "$h2spec" --timeout 30 -h 127.0.0.1 -p "$port" "$@" "${specs[@]}" >"$work/out" 2>&1 || cat "$work/out"
  check "$name: h2spec" "$(grep -E '[0-9]+ tests,' "$work/out")" "141 tests, 141 passed, 0 skipped, 0 failed"
}

start_test_server
run_interop plaintext
run_h2spec plaintext
stop grpc
start_test_server "$work/cert.pem" "$work/key.pem"
run_interop TLS --use_tls --use_test_ca --ca_file="$work/cert.pem" --server_host_override=foo.test.google.fr
run_h2spec TLS -t -k
stop grpc

if [ -n "$server" ]; then
  # h2spec cannot test the limit on concurrent streams unless the server has one.
  start_member 1 --max-concurrent-streams 100
  port=$(client_port 1)
  run_h2spec "mainstay, plaintext"
  stop m1
  port=$(client_port 2)
  start_member 2 --listen-client-urls "https://127.0.0.1:$port" --advertise-client-urls "https://127.0.0.1:$port" \
    --cert-file "$work/cert.pem" --key-file "$work/key.pem" --max-concurrent-streams 100
  run_h2spec "mainstay, TLS" -t -k
fi
finish
