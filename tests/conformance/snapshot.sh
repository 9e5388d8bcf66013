#!/usr/bin/env bash
# Usage: snapshot.sh MAINSTAY ETCD_BIN_DIR
#
# Checks that etcdutl can verify and restore a snapshot that was saved from Mainstay. The restored etcd must serve the same
# keys, and the same HashKV at the newest and at older revisions. ETCD_BIN_DIR contains etcd, etcdctl and etcdutl 3.7.
set -eu
# shellcheck source-path=SCRIPTDIR
. "$(dirname "$0")/../harness/shell/harness.sh"
server=${1:-} etcd_dir=${2:-}
require "$server" "$etcd_dir"/{etcd,etcdctl,etcdutl}
ctl=("$etcd_dir/etcdctl")

start_member 1
lease=$(ctl_at 1 lease grant 1000 | awk '{print $2}')
for i in $(seq 60); do ctl_at 1 put "key$((i % 20))" "value $i" >/dev/null; done
ctl_at 1 put big "$(head -c 100000 /dev/zero | tr '\0' x)" >/dev/null
ctl_at 1 put leased v --lease="$lease" >/dev/null
ctl_at 1 del key3 >/dev/null
ctl_at 1 compaction 30 >/dev/null
for i in $(seq 20); do ctl_at 1 put "key$((i % 7))" "again $i" >/dev/null; done
ctl_at 1 snapshot save "$work/s.db" >/dev/null 2>&1

"$etcd_dir/etcdutl" snapshot status "$work/s.db"
"$etcd_dir/etcdutl" snapshot restore "$work/s.db" --data-dir "$work/m2" >/dev/null 2>&1
server=$etcd_dir/etcd start_member 2

hash_at() { ctl_at "$1" endpoint hashkv --rev "$2" -w json | grep -o '"hash":[0-9]*'; }
newest=$(revision_at 1)
for revision in 0 "$newest" $((newest - 5)) $((newest - 25)) 31; do
  expected=$(hash_at 1 "$revision")
  check "HashKV at revision $revision" "$(hash_at 2 "$revision")" "$expected"
done
check "the keys and values" "$(ctl_at 2 get '' --prefix | cksum)" "$(ctl_at 1 get '' --prefix | cksum)"
finish
