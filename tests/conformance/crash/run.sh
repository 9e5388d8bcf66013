#!/usr/bin/env bash
# Usage: run.sh SERVER [ROUNDS] [SEED] [ROUND_MS] [FLAG...]
#
# Kills a server with SIGKILL at random moments under load, ROUNDS times (default 500); see main.go. With the flags
# "-members 3", it injects the faults of faults.go into a cluster instead. Exits with status 77 if Go is missing.
set -eu
command -v go >/dev/null || { echo "skipped: no go toolchain"; exit 77; }
server=$(realpath "$1")
cd "$(dirname "$0")"
go test ../history >/dev/null  # First run the unit tests of the checker, which prove that it can detect lost and wrong writes.
exec go run . -server "$server" -rounds "${2:-500}" -seed "${3:-1}" -round-ms "${4:-170}" "${@:5}"
