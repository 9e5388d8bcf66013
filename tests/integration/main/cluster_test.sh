#!/usr/bin/env bash
# Usage: cluster_test.sh BIN_DIR [--tls]
#
# Runs three real members through their life cycle: writes through each member, a killed leader, a leadership transfer, a
# fourth member that is added, promoted and removed, and finally recovery from the loss of two members.
set -u
# shellcheck source-path=SCRIPTDIR
. "$(dirname "$0")/../../harness/shell/harness.sh"
use_binaries "$1"
[ "${2:-}" != --tls ] || scheme=https
start_three_members

# Prints the number of the member that is the leader. Fails if there is none.
leader() {
  local m
  for m in 1 2 3; do
    [ "$(ctl_at "$m" endpoint status 2>/dev/null | awk -F', ' '{print $9}')" != true ] || { echo "$m"; return 0; }
  done
  return 1
}

# put_at N KEY VALUE: writes the key through member N, once. The client waits for the member's response, however
# busy the machine is. A lost or stalled proposal still fails, because the member has its own request timeout.
put_at() { ctl_at "$1" --command-timeout=60s put "$2" "$3"; }

for m in 1 2 3; do check "a put through m$m" "$(put_at "$m" "k$m" "v$m")" OK; done
for m in 1 2 3; do check "m$m has all keys" "$(ctl_at "$m" get k --prefix --print-value-only | tr '\n' ' ')" "v1 v2 v3 "; done
check "three started members" "$(ctl_at 1 member list | awk -F', ' '$2 == "started"' | wc -l)" 3

first=$(leader)
stop "m$first" KILL
rest=$((first % 3 + 1))
check "a put after kill -9 of the leader" "$(wait_until 10 ctl_at "$rest" put k after)" OK
check "another member is the leader" "$([ "$(wait_until 10 leader)" != "$first" ] && echo yes)" yes
for i in $(seq 50); do gateway_put "$rest" k "$i" || { check "put $i" failed OK; break; }; done
start_from_env "$first"
check "the killed member has caught up" "$(ctl_at "$first" get k --print-value-only)" 50
wait_until 10 hashes_agree 1 2 3; check "all members have the same hash" $? 0

second=$(leader)
send_signal "m$second" TERM
rest=$((second % 3 + 1))
check "a put while the leader stops" "$(put_at "$rest" k handed-over)" OK
wait_for_exit "m$second"
has_logged "m$second" 'leadership transfer finished'; check "the leader transferred its leadership" $? 0
start_from_env "$second"

# change_members ARGUMENT...: runs a member command. Pauses after a failure, because the cluster refuses changes until
# its members have been connected for some seconds.
# shellcheck disable=SC2317  # The function is called through its name.
change_members() { ctl_at 1 member "$@" || { sleep 0.5; return 1; }; }

# Add a fourth member as a learner, promote it, and remove it.
peer=$(peer_url 4) client=$(client_url 4)
wait_until 15 change_members add m4 --learner --peer-urls="$peer" >"$work/added"; check "a learner is added" $? 0
sed -E 's/^(ETCD_(NAME|DATA_DIR)=.*)m1$/\1m4/; /^ETCD_(LISTEN|INITIAL|ADVERTISE)/d' "$work/m1.env" >"$work/m4.env"
grep '^ETCD_INITIAL' "$work/added" | tr -d '"' >>"$work/m4.env"
cat >>"$work/m4.env" <<END
ETCD_LISTEN_CLIENT_URLS=$client
ETCD_ADVERTISE_CLIENT_URLS=$client
ETCD_LISTEN_PEER_URLS=$peer
END
start_from_env 4
id=$(ctl_at 1 member list | awk -F', ' '$3 == "m4" {print $1}')
check "the learner is promoted" "$(wait_until 15 change_members promote "$id" | grep -c promoted)" 1
check "a put through the fourth member" "$(put_at 4 k four)" OK
wait_until 10 hashes_agree 1 2 3 4; check "all four members have the same hash" $? 0
check "the fourth member is removed" "$(wait_until 15 change_members remove "$id" | grep -c removed)" 1
wait_for_exit m4; check "the removed member exits with status 0" $? 0
check "the remaining members accept writes" "$(wait_until 10 ctl_at 1 put k three)" OK

stop cluster; check "tools/three_members exits with status 0 on SIGTERM" $? 0

# Simulate the permanent loss of members 1 and 3. Only member 2 starts again, with
# --force-new-cluster.
for m in 1 2 3; do stop "m$m" KILL; done
start_from_env 2 ETCD_FORCE_NEW_CLUSTER=true
check "the forced member is the only member" "$(ctl_at 2 member list | awk -F', ' '{print $3}' | tr '\n' ' ')" "m2 "
check "it has the data" "$(ctl_at 2 get k --prefix --print-value-only | tr '\n' ' ')" "three v1 v2 v3 "
check "it accepts writes" "$(put_at 2 k alone)" OK
stop m2
start_from_env 2
check "it is still alone after a restart" "$(ctl_at 2 member list | wc -l) $(ctl_at 2 get k --print-value-only)" "1 alone"
finish
