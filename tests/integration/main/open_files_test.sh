#!/usr/bin/env bash
# Usage: open_files_test.sh BIN_DIR idle_connections|soft_limit
#
# Runs a member with a low limit on open files.
#   idle_connections  Idle connections to the peer and metrics ports leave enough descriptors for clients and the store.
#   soft_limit        The member raises its soft limit to the hard limit.
set -u
# shellcheck source-path=SCRIPTDIR
. "$(dirname "$0")/../../harness/shell/harness.sh"
use_binaries "$1"
trap '' PIPE
if [ "$2" = idle_connections ]; then limit=400:400; else limit=300:1000; fi
# Listen on port 0, so that the kernel chooses the ports. Give each listener its own IP address, so
# that the loop below can look up its port in /proc/net/tcp.
spawn m1 prlimit --nofile=$limit "$server" --data-dir "$work/m1" --advertise-client-urls http://127.0.0.1:0 \
  --listen-client-urls http://127.0.0.1:0 --listen-peer-urls http://127.0.0.2:0 --listen-metrics-urls http://127.0.0.3:0
wait_ready 1
sockets=$(readlink /proc/"$(pid_of m1)"/fd/*)
while read -r _ address _ state _ _ _ _ _ inode _; do
  [[ $state = 0A && $sockets = *"[$inode]"* ]] && ports[${address:1:1}]=$((16#${address#*:}))
done < <(cat /proc/net/tcp)
connect() { exec {fd}<>"/dev/tcp/127.0.0.$1/${ports[$1]}"; }
flood() { for _ in $(seq "$2"); do connect "$1"; done; }

if [ "$2" = idle_connections ]; then flood 2 420; flood 3 420; else flood 1 500; fi
# Write 10 MB, so that the store has to open a new file while the idle connections hold their
# descriptors.
body="{\"key\":\"aw==\",\"value\":\"$(head -c 999999 /dev/zero | base64 -w0)\"}"
for i in $(seq 10); do
  connect 1
  printf 'POST /v3/kv/put HTTP/1.0\r\nContent-Length: %d\r\n\r\n%s' ${#body} "$body" >&"$fd"
  grep -q '200 OK' <&"$fd" || fail "put $i"
done
! grep -i 'out of file descriptors\|too many open files' "$work/m1.log" || fail "the member ran out of descriptors"
