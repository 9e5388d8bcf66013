#!/usr/bin/env bash
# Usage: mixed.sh ETCD MAINSTAY [OPERATIONS] [SEED] [FLAG...]
#
# Replaces three etcd members with Mainstay and back, one member at a time, during OPERATIONS requests (default
# 100,000); see crash/mixed.go. Then injects 100 faults from crash/faults.go into a mixed cluster. ETCD is an etcd 3.7
# binary. Exits with status 77 if a tool is missing.
set -eu
for tool in "${1:-}" "${2:-}"; do
  [ -x "$tool" ] || { echo "skipped: no binary '$tool'"; exit 77; }
done
command -v go >/dev/null || { echo "skipped: no go toolchain"; exit 77; }
etcd=$(realpath "$1") mainstay=$(realpath "$2") seed=${4:-1}
cd "$(dirname "$0")/crash"
go run . -server "$mainstay" -other "$etcd" -members 3 -mixed "${3:-100000}" -seed "$seed" "${@:5}"
exec go run . -server "$mainstay" -other "$etcd" -members 3 -rounds 100 -seed "$seed" "${@:5}" \
  -flags "--snapshot-count=500 --snapshot-catchup-entries=100"
