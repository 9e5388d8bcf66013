#!/usr/bin/env bash
# open_files_test.sh BIN_DIR M13|M14: the built server under a low limit on open files.
#   M13  idle connections to the peer and metrics ports leave descriptors to clients and the store.
#   M14  the soft limit is raised to the hard one.
set -u
bin=$1
work=$(mktemp -d)
trap 'kill -9 "$pid"; wait "$pid" 2>/dev/null; rm -rf "$work"' EXIT
trap '' PIPE
fail() { echo "FAILED: $1"; tail "$work/log"; exit 1; }
if [ "$2" = M13 ]; then limit=400:400; else limit=300:1000; fi
# The kernel chooses the ports; the addresses tell them apart.
prlimit --nofile=$limit "$bin/mainstay" --data-dir "$work/data" --advertise-client-urls http://127.0.0.1:0 \
  --listen-client-urls http://127.0.0.1:0 --listen-peer-urls http://127.0.0.2:0 \
  --listen-metrics-urls http://127.0.0.3:0 >"$work/log" 2>&1 &
pid=$!
until grep -qs 'ready to serve client requests' "$work/log"; do
  kill -0 "$pid" || fail "the server did not start"
  read -rt 0.05 <> <(:)
done
sockets=$(readlink /proc/"$pid"/fd/*)
while read -r _ address _ state _ _ _ _ _ inode _; do
  [[ $state = 0A && $sockets = *"[$inode]"* ]] && ports[${address:1:1}]=$((16#${address#*:}))
done < <(cat /proc/net/tcp)
connect() { exec {fd}<>"/dev/tcp/127.0.0.$1/${ports[$1]}"; }
flood() { for _ in $(seq "$2"); do connect "$1"; done; }

if [ "$2" = M13 ]; then flood 2 420; flood 3 420; else flood 1 500; fi
# Enough for the store to write a new file.
body="{\"key\":\"aw==\",\"value\":\"$(head -c 999999 /dev/zero | base64 -w0)\"}"
for i in $(seq 10); do
  connect 1
  printf 'POST /v3/kv/put HTTP/1.0\r\nContent-Length: %d\r\n\r\n%s' ${#body} "$body" >&"$fd"
  grep -q '200 OK' <&"$fd" || fail "put $i"
done
! grep -i 'out of file descriptors\|too many open files' "$work/log" || fail "it ran out of descriptors"
