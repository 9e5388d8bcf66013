#!/bin/bash
# Usage: tests/sim/swarm.sh BIN_DIR [FLAG...]
#
# Runs the simulator with a first seed that is derived from the Git commit, so that every commit
# tries new seeds. MAINSTAY_SIM_SEED overrides the first seed. Without Git, the first seed is 1.
set -eu
if [ -n "${MAINSTAY_SIM_SEED:-}" ]; then
  seed=$MAINSTAY_SIM_SEED
elif commit=$(git -C "$(dirname "$0")" rev-parse --verify --quiet HEAD 2>/dev/null); then
  seed=$((16#${commit:0:12}))
else
  seed=1
fi
echo "The first seed is $seed. Set MAINSTAY_SIM_SEED to choose another."
exec "$1/mainstay_sim" "${@:2}" --seed "$seed"
