#!/usr/bin/env bash
# Usage: ctl_test.sh BIN_DIR
#
# Tests the error hints, exit statuses and input handling of mainstayctl. The member's certificates come from an
# intermediate CA.
set -u
# shellcheck source-path=SCRIPTDIR
. "$(dirname "$0")/../../harness/shell/harness.sh"
use_binaries "$1"
cd "$work" || exit 1

# issue NAME ISSUER [OPENSSL_OPTION...]: creates NAME.crt and NAME.key. An empty ISSUER makes the certificate self-signed.
issue() {
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$1" -keyout "$1.key" -out "$1.crt" \
    ${2:+-CA "$2.crt" -CAkey "$2.key"} "${@:3}" 2>/dev/null
}
issue top ''; issue middle top; issue root middle; issue outsider top
issue localhost middle -addext subjectAltName=IP:127.0.0.1
port=$(client_port 1)
secure=https://127.0.0.1:$port second=https://127.0.0.1:$(client_port 2) plain=$(client_url 3)
start_member 1 --listen-peer-urls unixs://m:1 --initial-advertise-peer-urls unixs://m:1 --initial-cluster m1=unixs://m:1 \
  --peer-auto-tls --listen-client-urls "$secure,$second,$plain" --advertise-client-urls "$secure" --bcrypt-cost 4 \
  --log-level INFO --cert-file localhost.crt --key-file localhost.key --trusted-ca-file middle.crt --client-cert-auth
ctl+=(--endpoints "$plain")
as_root=(--cacert middle.crt --cert root.crt --key root.key)

check "an intermediate CA works as a trust anchor" "$("$bin/mainstayctl" --endpoints "$secure" "${as_root[@]}" put k v 2>&1)" OK
check "output that cannot be written is an error" \
  "$("${ctl[@]}" version 2>&1 >/dev/full; echo "code $?")" $'Error: failed to write the output: No space left on device\ncode 1'
issue leaf root; cat leaf.crt root.crt >chain.crt; cat middle.crt root.crt >bundle.crt
check "every endpoint gets the whole chain of --cert" \
  "$("$bin/mainstayctl" --endpoints "$secure,$second" --cacert middle.crt --cert chain.crt --key leaf.key endpoint status 2>&1 | grep -c '^https://')" 2
check "--cacert completes the client's chain" \
  "$("$bin/mainstayctl" --endpoints "$secure" --cacert bundle.crt --cert leaf.crt --key leaf.key endpoint status 2>&1 | grep -c '^https://')" 1

# unreachable CAUSE ENDPOINT [FLAG...]: expects a request to ENDPOINT to time out with a hint that
# matches the regular expression CAUSE. Prints a complaint if it does not, and nothing otherwise.
unreachable() {
  local output
  output=$("$bin/mainstayctl" --command-timeout 3s --endpoints "${@:2}" get k 2>&1)
  [[ $output = *'Error: context deadline exceeded'* && $(tail -n 1 <<<"$output") =~ ^Hint:.*($1) ]] || echo "no '$1' in: $output"
}
check "the last line of a connection error names the cause" "$(
  unreachable 'nothing listens there' 127.0.0.1:1 &
  unreachable 'does not resolve' no-such-host.invalid:1 &
  unreachable 'valid for 127.0.0.1, not localhost' "https://localhost:$port" "${as_root[@]}" &
  unreachable 'unknown authority' "$secure" --cacert outsider.crt &
  unreachable 'expects TLS' "http://127.0.0.1:$port" &
  unreachable 'does not use TLS' "${plain/http/https}" "${as_root[@]}" &
  unreachable 'give --cert and --key' "$secure" --cacert middle.crt &
  unreachable 'client certificate outsider.crt' "$secure" --cacert middle.crt --cert outsider.crt --key outsider.key &
  wait
)" ""
check "a key that does not match the certificate is reported" \
  "$("$bin/mainstayctl" --cert root.crt --key top.key get k 2>&1 | grep -c 'private key does not match')" 1

mkfifo input; exec 4<>input; echo >&4
check "an empty line is accepted as a password" "$(timeout 20 "${ctl[@]}" user add x --interactive=false <&4)" "User x created"
lease=$("${ctl[@]}" lease grant 5 | cut -d' ' -f2)
timeout 20 "${ctl[@]}" lease keep-alive "$lease" | true
check "a streaming command exits when its output pipe is closed" "${PIPESTATUS[0]}" 141

# codes ARGUMENT...: runs the client twice, first without and then with --fail-if-missing, and
# prints both exit statuses.
codes() {
  for flag in false true; do
    "${ctl[@]}" --fail-if-missing=$flag "$@" >/dev/null <<<$'value("k") = "v"\n\n\n'; echo -n $?
  done
}
lease=$("${ctl[@]}" lease grant 600 | cut -d' ' -f2)
check "--fail-if-missing exits with 0 if the item exists" "$(codes get k; codes txn; codes lease timetolive "$lease")" 000000
check "--fail-if-missing exits with 7 if the item is missing" \
  "$(codes del k; codes get k; codes txn; codes lease timetolive 0bad1d0; codes lease keep-alive 0bad1d0)" 0707070707

# The first endpoint uses https on the plaintext port, so its TLS handshake always fails.
# mainstayctl must not print that failure, because the other endpoints work.
check "a successful command prints no connection warnings" "$(for _ in $(seq 20); do
  "$bin/mainstayctl" --endpoints "${plain/http/https},$secure,$second" "${as_root[@]}" get k 2>&1 || echo "exit $?"
done)" ""
finish
