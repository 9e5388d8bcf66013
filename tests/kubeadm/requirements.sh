#!/usr/bin/env bash
# Installs the packages that nodes.sh needs. Exits with 77 if this machine cannot run the nodes.
set -eu
# These requirements come first, so that nothing is installed on a machine that cannot run the tests.
cannot_run() { echo "cannot run: $1"; exit 77; }
[ "$(id -u)" = 0 ] || cannot_run "the nodes need root; run the command with sudo"
[ -e /sys/fs/cgroup/memory/tasks ] || cannot_run "the nodes need cgroup v1; boot with systemd.unified_cgroup_hierarchy=0"
"$(dirname "$0")/../../tools/dev" install_dependencies kubeadm
