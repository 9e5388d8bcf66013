#!/usr/bin/env bash
# damage_test.sh SOURCE_DIR BIN_DIR: three real members; files of a member's store are damaged or lost while it is down,
# and it comes back by itself with what the others have.
set -u
source=$1 bin=$2 tls=
. "$(dirname "$0")/members.sh"
three_members
stop() { # stop M: in order, so that its store is on disk
  local pid
  pid=$(cat "$work/c/m$1.pid")
  kill -TERM "$pid"
  while kill -0 "$pid" 2>/dev/null; do pause; done
}
biggest() { find "$work/c/m$1/member" -name "*.$2" -printf '%s %p\n' | sort -rn | head -n 1 | cut -d' ' -f2-; }

at 1 put k v >/dev/null
for i in $(seq 40); do head -c 20000 /dev/urandom | base64 -w 0 | at 1 put "big$i" >/dev/null; done

stop 2
file=$(biggest 2 rec)
printf 'damage' | dd of="$file" bs=1 seek=$(($(stat -c %s "$file") / 2)) conv=notrunc 2>/dev/null
check "two go on" "$(at 1 put k while-away)" OK
start 2
check "the damage was seen" "$(grep -c 'the store is faulty' "$work/again2")" 1
check "the member has what the others have" "$(at 2 get k --print-value-only)" while-away
same_hash; check "all have the same history" $? 0
check "it takes writes" "$(at 2 put k mended)" OK
check "the damaged store is kept" "$([ -e "$file" ] && echo yes)" yes
stop 2
start 2
check "the next start is like any other" "$(grep -c 'the store is faulty' "$work/again2")" 0
check "with all data" "$(at 2 get k --print-value-only)" mended

stop 3
rm "$(biggest 3 sst)"
start 3
check "a lost file is seen" "$(grep -c 'the store is faulty' "$work/again3")" 1
check "and what was in it comes back" "$(at 3 get big --prefix --count-only --write-out=fields | sed -n 's/"Count" : //p')" 40
same_hash; check "all have the same history again" $? 0
[ "$failed" = 0 ] || tail -n 20 "$work"/again*
exit $failed
