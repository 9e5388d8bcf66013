#!/usr/bin/env bash
# Usage: members.sh MAINSTAY ETCD_BIN_DIR
#
# Runs about fifty membership and leadership operations on three etcd members and then on three Mainstay members, and checks
# that a client sees the same results. Then tests lease and promotion requests in a mixed cluster under each possible leader.
# ETCD_BIN_DIR contains etcd and etcdctl 3.7.
set -u
# shellcheck source-path=SCRIPTDIR
. "$(dirname "$0")/../harness/shell/harness.sh"
mainstay=${1:-} etcd=${2:-}/etcd etcdctl=${2:-}/etcdctl
require "$mainstay" "$etcd" "$etcdctl"
declare -A id

# ctl_on ENDPOINTS ARGUMENT...: runs etcdctl against these endpoints, for at most 15 seconds.
ctl_on() { timeout 15 "$etcdctl" --endpoints "$@"; }

# change_membership ENDPOINTS ARGUMENT...: runs etcdctl, and fails only on the "unhealthy cluster"
# error so that wait_until retries. The cluster returns that error until its members have been
# connected for five seconds.
# shellcheck disable=SC2317  # This function is called through wait_until.
change_membership() {
  ctl_on "$@" 2>&1 | tee "$work/change"
  ! grep -q unhealthy "$work/change"
}

# start BINARY1 BINARY2 BINARY3: replaces any running cluster with a new one, and stores the member IDs in $id.
start() {
  local i
  for i in 1 2 3 4; do
    [ ! -e "$work/m$i.pid" ] || stop "m$i" KILL
    rm -rf "$work/m$i"
  done
  for i in 1 2 3; do server=${!i} launch_member "$i" --initial-cluster "$(initial_cluster 1 2 3)"; done
  all=$(endpoints 1 2 3)
  wait_until 60 ctl_on "$all" endpoint health >/dev/null
  for i in 1 2 3; do
    id[$i]=$(ctl_on "$(client_url 1)" member list | awk -F', ' -v m="m$i" '$3 == m {print $1}')
    [ -n "${id[$i]}" ] || fail "the cluster of $* did not start"
  done
}

# normalize: replaces the ports, IDs and times in its input with placeholders and sorts the lines,
# so that the output of two clusters can be compared. In the placeholders, L stands for the leader,
# and N and Z for the two followers.
normalize() {
  grep -v '^{"level' | sed -E "s/${id[$lead]}/LEADER/g; s/${id[$next]}/NEXT/g; s/${id[$last]}/LAST/g; s/${new:-none}/NEW/g
    s/\bm$lead\b/mL/g; s/\bm$next\b/mN/g; s/\bm$last\b/mZ/g
    s/:$(client_port "$lead")\b/:cL/g; s/:$(client_port "$next")\b/:cN/g; s/:$(client_port "$last")\b/:cZ/g
    s/:$(peer_port "$lead")\b/:pL/g; s/:$(peer_port "$next")\b/:pN/g; s/:$(peer_port "$last")\b/:pZ/g
    s/:$(client_port 4)\b/:c4/g; s/:$(peer_port 4)\b/:p4/g; s/:$(peer_port 5)\b/:p5/g
    s/(cluster|lease) +[0-9a-f]+/\1 X/g; s/took = [0-9.]+m?s/took/; s/remaining\([0-9]+s\)/remaining/
    s/\"(ID|member_id|cluster_id|raft_term)\":\"[0-9]+\"/\1/g; s/ +/ /g
    s/ETCD_INITIAL_CLUSTER=|\"members\":/,/g" | tr ',' '\n' | tr -d '"[]{}' | sed -E 's/^ +//' | sort
}
# record ENDPOINTS ARGUMENT...: runs etcdctl and prints its normalized exit status and output.
record() {
  local at=$1 code; shift
  ctl_on "$at" "$@" >"$work/out" 2>&1; code=$?
  echo "== $* -> $code" | sed -E "s/$new/NEW/" | normalize
  normalize <"$work/out"
}
post() { echo "== $2 $3"; curl -s -w '\n%{http_code}\n' "$1/v3/$2" -d "$3" | normalize; }

# operations BINARY: prints a transcript of the operations on a cluster of three members that run this binary.
operations() {
  new=none
  start "$1" "$1" "$1"
  lead=$(ctl_on "$all" endpoint status | awk -F', ' '$9 == "true" {print NR}')
  next=$((lead % 3 + 1)) last=$((next % 3 + 1))
  local L N Z four; L=$(client_url "$lead") N=$(client_url "$next") Z=$(client_url "$last") four=$(client_url 4)
  text=$(wait_until 60 change_membership "$N" member add m4 --learner --peer-urls="$(peer_url 4)")
  new=$(grep -oE 'Member +[0-9a-f]+' <<<"$text" | awk '{print $2}')
  normalize <<<"$text"
  record "$N" member list
  record "$N" member add m5 --peer-urls="$(peer_url "$next")"
  record "$N" member add m5 --learner --peer-urls="$(peer_url 5)"
  for at in "$N" "$L"; do
    for who in 1234 "${id[$next]}" "$new"; do record "$at" member promote "$who"; done
  done
  record "$N" member remove 1234
  record "$N" member update 1234 --peer-urls="$(peer_url 5)"
  record "$N" member update "${id[$next]}" --peer-urls="$(peer_url "$last")"
  record "$N" member update "$new" --peer-urls="$(peer_url 5),$(peer_url 4)"
  record "$Z" member list
  record "$N" member update "$new" --peer-urls="$(peer_url 4)"
  server=$1 launch_member 4 --initial-cluster "$(initial_cluster 1 2 3 4)" --initial-cluster-state existing
  wait_until 60 ctl_on "$four" get x --consistency=s >/dev/null
  record "$four" get a; record "$four" get a --consistency=s; record "$four" put a b; record "$four" member list
  record "$L" move-leader "$new"
  # Retry the promotion, because it fails until the learner has caught up.
  wait_until 60 ctl_on "$N" member promote "$new" | normalize
  for at in "$N" "$L"; do record "$at" member promote "$new"; done
  record "$L" move-leader 1234
  record "$N" move-leader "${id[$next]}"
  record "$L,$N" move-leader "${id[$next]}"
  record "$L,$N" move-leader "${id[$lead]}"
  post "$N" cluster/member/list '{}'
  post "$N" cluster/member/list '{"linearizable":true}'
  post "$N" cluster/member/add '{"peerURLs":["x"]}'
  post "$N" cluster/member/add '{}'
  post "$N" cluster/member/remove '{"ID":"5"}'
  post "$N" cluster/member/promote '{"ID":"5"}'
  post "$N" cluster/member/update '{"ID":"5","peerURLs":["http://127.0.0.1:7"]}'
  record "$N" member remove "${id[$last]}"
  wait_for_exit "m$last"; echo "the removed member exits with $?"
  record "$N" member list
  # Make the leader remove itself. Keep the output out of the compared transcript, because etcd
  # sometimes exits before it responds.
  wait_until 60 change_membership "$L" member remove "${id[$lead]}" >"$work/removed_itself"
  record "$N" member list
  record "$N" put a c
}

# Sends lease and promotion requests through every member of a mixed cluster, under each possible leader.
mixed_cluster() {
  new=none lead=1 next=2 last=3
  start "$etcd" "$mainstay" "$mainstay"
  local lease i of
  lease=$(ctl_on "$(client_url 1)" lease grant 600 | awk '{print $2}')
  ctl_on "$(client_url 2)" put k v --lease="$lease" >/dev/null
  for of in 1 2 3; do
    ctl_on "$all" move-leader "${id[$of]}" | grep -c transferred
    for i in 1 2 3; do
      record "$(client_url $i)" lease keep-alive --once "$lease"
      record "$(client_url $i)" lease timetolive "$lease" --keys
      record "$(client_url $i)" lease keep-alive --once 1234
      record "$(client_url $i)" member promote 1234
      record "$(client_url $i)" put "k$i" v
    done >"$work/out$of"
    sed "s/$lease/LEASE/" "$work/out$of" >"$work/led$of"
  done
  ctl_on "$all" endpoint hashkv | awk -F', ' '{print $2}' | sort -u | wc -l
}

operations "$etcd" >"$work/etcd.txt"
operations "$mainstay" >"$work/mainstay.txt"
count=$(grep -c '^==' "$work/etcd.txt")
diff "$work/etcd.txt" "$work/mainstay.txt"
check "$count operations have the same results" $? 0
check_match "a leader that removes itself responds" "$(cat "$work/removed_itself")" 'removed from cluster'
mixed_cluster >"$work/mixed"
check "leadership moves to each member, and the hashes agree" "$(tr '\n' ' ' <"$work/mixed")" "1 1 1 1 "
diff "$work/led1" "$work/led2" && diff "$work/led1" "$work/led3" && ! grep -q 'context deadline' "$work/led1"
check "the responses do not depend on whether etcd or Mainstay is the leader" $? 0
finish
