#!/usr/bin/env bash
# Usage: restore_test.sh BIN_DIR
#
# Restores the snapshot of a single member into a cluster of three, with and without a revision bump.
set -u
# shellcheck source-path=SCRIPTDIR
. "$(dirname "$0")/../../harness/shell/harness.sh"
use_binaries "$1"

start_member 1
for i in $(seq 20); do ctl_at 1 put "k$((i % 7))" "$i" >/dev/null; done
ctl_at 1 del k0 >/dev/null
taken=$(revision_at 1)
ctl_at 1 snapshot save "$work/snap.db" >/dev/null 2>&1; check "snapshot save" $? 0
hash=$(ctl_at 1 endpoint hashkv | awk -F', ' '{print $2}')
for i in $(seq 50); do ctl_at 1 put late "$i" >/dev/null; done
seen=$(revision_at 1)
stop m1

# restore [FLAG...]: replaces the data directories of all three members with restored ones.
restore() {
  local m
  for m in 1 2 3; do
    rm -rf "$work/m$m"
    "$bin/mainstayutl" snapshot restore "$work/snap.db" --name "m$m" --data-dir "$work/m$m" \
      --initial-cluster "$(initial_cluster 1 2 3)" --initial-cluster-token restored \
      --initial-advertise-peer-urls "$(peer_url "$m")" "$@" >"$work/restore.log" 2>&1 || return 1
  done
}

restore; check "restore for three members" $? 0
start_three_members
check "the cluster has the revision of the snapshot" "$(revision_at 1)" "$taken"
check "the cluster has the hash of the snapshot" "$(ctl_at 1 endpoint hashkv | awk -F', ' '{print $2}')" "$hash"
check "the cluster has three members" "$(ctl_at 1 member list | wc -l)" 3
check "the cluster accepts writes" "$(ctl_at 1 put k new)" OK
stop cluster

restore --bump-revision 1000 --mark-compacted; check "restore with a revision bump" $? 0
start_three_members
check "the revision is above all that clients have seen" "$(($(revision_at 1) >= taken + 1000))" 1
check "the keys are present" "$(ctl_at 1 get k --prefix --keys-only | grep -c .)" 6
check "a watch from before the restore fails as compacted" \
  "$(ctl_at 1 watch late --rev $((seen + 1)) 2>&1 | grep -c 'required revision has been compacted')" 1
"$bin/mainstayutl" snapshot restore "$work/snap.db" --data-dir "$work/m1" >"$work/restore.log" 2>&1
check "a restore into a non-empty directory fails" "$? $(grep -c 'not empty or could not be read' "$work/restore.log")" "1 1"
finish
