#!/usr/bin/env bash
# ctl_test.sh SOURCE_DIR BIN_DIR: what mainstayctl tells an operator or a script, against one member whose certificates come
# from an intermediate authority.
set -u
source=$1 bin=$2 tls=
. "$(dirname "$0")/members.sh"
cd "$work" || exit 1
issue() { # issue NAME ISSUER [OPTION...]
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$1" -keyout "$1.key" -out "$1.crt" \
    ${2:+-CA "$2.crt" -CAkey "$2.key"} "${@:3}" 2>/dev/null
}
issue top ''; issue middle top; issue root middle; issue outsider top
issue localhost middle -addext subjectAltName=IP:127.0.0.1
secure=https://127.0.0.1:$port second=https://127.0.0.1:$((port + 1)) plain=http://127.0.0.1:$((port + 2))
"$bin/mainstay" --data-dir data --listen-peer-urls unixs://m:1 --initial-advertise-peer-urls unixs://m:1 --peer-auto-tls \
  --listen-client-urls "$secure,$second,$plain" --advertise-client-urls "$secure" --bcrypt-cost 4 --log-level INFO \
  --cert-file localhost.crt --key-file localhost.key --trusted-ca-file middle.crt --client-cert-auth >log 2>&1 &
cluster=$!
await "$cluster" log 'ready to serve client requests'
ctl+=(--endpoints "$plain")
as_root=(--cacert middle.crt --cert root.crt --key root.key)

check "M03: an intermediate is an anchor" "$("$bin/mainstayctl" --endpoints "$secure" "${as_root[@]}" put k v 2>&1)" OK

unreachable() { # unreachable CAUSE ENDPOINT [FLAG...]
  local said
  said=$("$bin/mainstayctl" --command-timeout 3s --endpoints "${@:2}" get k 2>&1)
  [[ $said = *'Error: context deadline exceeded'* && $(tail -n 1 <<<"$said") =~ ^Hint:.*($1) ]] || echo "no '$1' in: $said"
}
check "M50: the last line has the cause" "$(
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
check "M50: a key of another certificate" \
  "$("$bin/mainstayctl" --cert root.crt --key top.key get k 2>&1 | grep -c 'private key does not match')" 1

mkfifo input; exec 4<>input; echo >&4
check "M51: an empty line is a password" "$(timeout 20 "${ctl[@]}" user add x --interactive=false <&4)" "User x created"
lease=$("${ctl[@]}" lease grant 5 | cut -d' ' -f2)
timeout 20 "${ctl[@]}" lease keep-alive "$lease" | true; check "M51: a closed pipe ends a stream" "${PIPESTATUS[0]}" 141

codes() { # codes COMMAND...: without and with the flag
  for flag in false true; do
    "${ctl[@]}" --fail-if-missing=$flag "$@" >/dev/null <<<$'value("k") = "v"\n\n\n'; echo -n $?
  done
}
lease=$("${ctl[@]}" lease grant 600 | cut -d' ' -f2)
check "M55: found" "$(codes get k; codes txn; codes lease timetolive "$lease")" 000000
check "M55: not found" "$(codes del k; codes get k; codes txn; codes lease timetolive 0bad1d0; codes lease keep-alive 0bad1d0)" 0707070707

# The handshake with the plaintext port always fails, and gRPC logs that.
check "M57: success is silent" "$(for _ in $(seq 20); do
  "$bin/mainstayctl" --endpoints "${plain/http/https},$secure,$second" "${as_root[@]}" get k 2>&1 || echo "exit $?"
done)" ""
exit $failed
