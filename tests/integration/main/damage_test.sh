#!/usr/bin/env bash
# Usage: damage_test.sh BIN_DIR
#
# Damages or deletes files of a stopped member's store, and checks that the member repairs itself from its peers.
set -u
# shellcheck source-path=SCRIPTDIR
. "$(dirname "$0")/../../harness/shell/harness.sh"
use_binaries "$1"
start_three_members

# biggest N EXTENSION: prints the path of the member's largest file with this extension.
biggest() { find "$work/m$1/member" -name "*.$2" -printf '%s %p\n' | sort -rn | head -n 1 | cut -d' ' -f2-; }

ctl_at 1 put k v >/dev/null
for i in $(seq 40); do gateway_put 1 "big$i" "$(head -c 20000 /dev/urandom | base64 -w 0)"; done

# Stop the member cleanly, so that it flushes its store and the values are in the file that is
# damaged next.
stop m2
file=$(biggest 2 rec)
printf 'damage' | dd of="$file" bs=1 seek=$(($(stat -c %s "$file") / 2)) conv=notrunc 2>/dev/null
check "the other two members accept writes" "$(ctl_at 1 put k while-away)" OK
start_from_env 2
check "the damage is detected" "$(grep -c 'the store is faulty' "$work/m2.log")" 1
check "the member has caught up" "$(ctl_at 2 get k --print-value-only)" while-away
hashes_agree 1 2 3; check "all members have the same hash" $? 0
check "the member accepts writes" "$(ctl_at 2 put k repaired)" OK
check "the damaged store is kept" "$([ -e "$file" ] && echo yes)" yes
stop m2
start_from_env 2
check "the next startup finds no damage" "$(grep -c 'the store is faulty' "$work/m2.log")" 0
check "the member still has all data" "$(ctl_at 2 get k --print-value-only)" repaired

stop m3
rm "$(biggest 3 sst)"
start_from_env 3
check "a missing file is detected" "$(grep -c 'the store is faulty' "$work/m3.log")" 1
check "its data is restored" "$(ctl_at 3 get big --prefix --count-only --write-out=fields | sed -n 's/"Count" : //p')" 40
hashes_agree 1 2 3; check "all members have the same hash again" $? 0
finish
