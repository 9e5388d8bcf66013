# Starts real members and other processes for the shell tests. See tests/harness/README.md.
#
# Sourcing this file creates the temporary directory $work and chooses ports. When the script exits, all of its background
# processes are killed and $work is removed.
#
# A background process has a NAME. Its output goes to $work/NAME.log, and its process ID is in $work/NAME.pid.
# Member number N (1 to 8) has the name mN and the data directory $work/mN.
# shellcheck shell=bash

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)  # The root of the repository.
work=$(mktemp -d)
failed=0

# A script may change these three variables at any time.
server=      # The server binary: Mainstay or etcd.
ctl=()       # The command-line client, with flags for every call.
scheme=http  # The scheme of client and peer URLs.

# use_binaries DIR: selects the Mainstay binaries in DIR.
use_binaries() {
  bin=$(realpath "$1")
  server=$bin/mainstay
  ctl=("$bin/mainstayctl")
}

cleanup() {
  set +e
  [ ! -e "$work/cluster.pid" ] || stop cluster
  local pid
  for pid in $(jobs -p); do kill -KILL "$pid"; done 2>/dev/null
  wait 2>/dev/null
  rm -rf "$work"
}
trap cleanup EXIT

# ---- Functions that report test results

# check DESCRIPTION GOT WANT: reports whether two strings are equal. The script continues after a failure.
check() {
  if [ "$2" = "$3" ]; then echo "ok: $1"; else echo "FAILED: $1: got '$2', want '$3'"; failed=1; fi
}

# check_match DESCRIPTION GOT REGEX: like check, but reports whether GOT matches the regular
# expression.
check_match() {
  if [[ $2 =~ $3 ]]; then echo "ok: $1"; else echo "FAILED: $1: got '$2', want /$3/"; failed=1; fi
}

# finish: exits with status 0 if all checks passed. Otherwise prints the end of each log and exits with status 1.
finish() {
  [ "$failed" = 0 ] || tail -n 10 "$work"/*.log >&2 2>/dev/null || true
  exit "$failed"
}

# fail MESSAGE: fails the test immediately.
fail() {
  echo "FAILED: $1" >&2
  failed=1
  finish
}

# skip REASON: exits with status 77, which CTest reports as skipped.
skip() {
  echo "skipped: $1"
  exit 77
}

# require COMMAND...: skips the test unless every argument is an executable path or a command in $PATH.
require() {
  local tool
  for tool; do command -v "$tool" >/dev/null || skip "no such command: '$tool'"; done
}

# ---- Functions that wait

# wait_until SECONDS COMMAND...: repeats the command until it succeeds, and prints the output of the last attempt.
# Returns 1 after the timeout.
wait_until() {
  local deadline=$((SECONDS + $1)) output status=0
  shift
  until output=$("$@" 2>&1); do
    [ "$SECONDS" -lt "$deadline" ] || { status=1; break; }
    sleep 0.05
  done
  [ -z "$output" ] || printf '%s\n' "$output"
  return "$status"
}

# ---- Functions that choose ports and build URLs

is_listening() { (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

# choose_ports: selects 16 consecutive ports on which nothing listens. A shell cannot bind port 0, so the block is chosen at
# random below the kernel's range of ephemeral ports. The script holds a file lock on the block until it exits, so that a
# script that runs in parallel cannot choose the same block before this one listens.
choose_ports() {
  local i lock locks=/tmp/mainstay-test-ports-$UID
  mkdir -p "$locks"
  while :; do
    first_port=$((20000 + RANDOM % 750 * 16))
    exec {lock}>"$locks/$first_port" || exit 1
    flock --nonblock "$lock" || continue
    for i in {0..15}; do ! is_listening $((first_port + i)) || continue 2; done
    return 0
  done
}
choose_ports

# These four functions print a port or a URL of the member whose number is the argument. A test that
# needs an extra port can use the ports of a member that it never starts.
client_port() { echo $((first_port + 2 * $1 - 2)); }
peer_port() { echo $((first_port + 2 * $1 - 1)); }
client_url() { echo "$scheme://127.0.0.1:$(client_port "$1")"; }
peer_url() { echo "$scheme://127.0.0.1:$(peer_port "$1")"; }

# endpoints N...: prints the client URLs of these members, separated by commas.
endpoints() {
  local n
  for n; do client_url "$n"; done | paste -sd,
}

# initial_cluster N...: prints the value of --initial-cluster for these members.
initial_cluster() {
  local n
  for n; do echo "m$n=$(peer_url "$n")"; done | paste -sd,
}

# ---- Functions that control background processes

# spawn NAME COMMAND...: starts the command in the background. Its output overwrites $work/NAME.log.
spawn() {
  local name=$1
  shift
  : >"$work/$name.log"
  "$@" >>"$work/$name.log" 2>&1 &
  echo $! >"$work/$name.pid"
}

pid_of() { cat "$work/$1.pid"; }
has_exited() { ! kill -0 "$(pid_of "$1")" 2>/dev/null; }
has_logged() { grep -q -- "$2" "$work/$1.log"; }
has_logged_or_exited() { has_logged "$1" "$2" || has_exited "$1"; }

# wait_for_log NAME PATTERN: waits for a matching log line. Fails the test if the process exits without logging one.
wait_for_log() {
  wait_until 120 has_logged_or_exited "$1" "$2" || true
  has_logged "$1" "$2" || fail "$1 did not log '$2'"
}

# send_signal NAME SIGNAL: sends the signal to the background process NAME.
send_signal() { kill -"$2" "$(pid_of "$1")" 2>/dev/null; }

# wait_for_exit NAME: waits until the background process NAME exits, and returns its exit status.
# For a member that start_three_members started, it returns 127 instead, because that member is not
# a child of this shell.
wait_for_exit() {
  local status=0
  wait "$(pid_of "$1")" 2>/dev/null || status=$?
  wait_until 120 has_exited "$1" || fail "$1 did not exit"
  return "$status"
}

# stop NAME [SIGNAL]: sends the signal (TERM by default), waits for the process to exit, and returns its exit status.
stop() {
  local status=0
  { send_signal "$1" "${2:-TERM}" || true; wait_for_exit "$1" || status=$?; } 2>/dev/null
  rm "$work/$1.pid"
  return "$status"
}

# ---- Functions that start and query members

# launch_member N [FLAG...]: starts member N without waiting until it is ready. By default the
# member forms a cluster of its own. The flags override the defaults.
launch_member() {
  spawn "m$1" "$server" --name "m$1" --data-dir "$work/m$1" \
    --listen-client-urls "$(client_url "$1")" --advertise-client-urls "$(client_url "$1")" \
    --listen-peer-urls "$(peer_url "$1")" --initial-advertise-peer-urls "$(peer_url "$1")" \
    --initial-cluster "$(initial_cluster "$1")" "${@:2}"
}

# wait_ready N: waits until the member serves clients.
wait_ready() { wait_for_log "m$1" 'ready to serve client requests'; }

# start_member N [FLAG...]: launches the member and waits until it serves clients.
start_member() {
  launch_member "$@"
  wait_ready "$1"
}

# start_three_members: starts members 1 to 3 with tools/three_members, the script that the documentation uses.
# The script runs under the name "cluster". It writes the settings of each member to $work/mN.env.
# If $scheme is https, the members use mutual TLS.
start_three_members() {
  local flags=(--dir "$work" --port "$first_port" --bin "$bin")
  if [ "$scheme" = https ]; then
    flags+=(--tls)
    ctl+=(--cacert "$work/certs/admin/ca.crt" --cert "$work/certs/admin/client.crt" --key "$work/certs/admin/client.key")
  fi
  spawn cluster "$root/tools/three_members" "${flags[@]}"
  wait_for_log cluster '^three members serve'
}

# start_from_env N [VARIABLE=VALUE...]: starts a member with the settings in $work/mN.env and waits until it serves clients.
start_from_env() {
  local variables
  mapfile -t variables <"$work/m$1.env"
  spawn "m$1" env "${variables[@]}" "${@:2}" "$server"
  wait_ready "$1"
}

# ctl_at N ARGUMENT...: runs the command-line client against one member.
ctl_at() { "${ctl[@]}" --endpoints "$(client_url "$1")" "${@:2}"; }

# gateway_put N KEY VALUE: writes the key through the JSON gateway, which is cheaper than starting the client.
# It passes the client's flags to curl, so $ctl may have no flags but --cacert, --cert and --key.
gateway_put() {
  curl --silent --show-error --fail --noproxy '*' "${ctl[@]:1}" "$(client_url "$1")/v3/kv/put" >/dev/null \
    --data "{\"key\":\"$(printf %s "$2" | base64 -w 0)\",\"value\":\"$(printf %s "$3" | base64 -w 0)\"}"
}

# revision_at N: prints the current revision of the member.
revision_at() { ctl_at "$1" get any -w json | sed -E 's/.*"revision":([0-9]+).*/\1/'; }

# hashes_agree N...: succeeds if all these members report the same HashKV at the current revision of the first one.
hashes_agree() {
  local hashes
  hashes=$("${ctl[@]}" --endpoints "$(endpoints "$@")" endpoint hashkv --rev "$(revision_at "$1")") || return 1
  [ "$(awk -F', ' '{print $2}' <<<"$hashes" | sort -u | wc -l)" = 1 ]
}
