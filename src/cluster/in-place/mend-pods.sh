# shellcheck shell=sh
# Gives the pods that were moved in place Cilium's MTUs and routes. Changes the node. Safe to repeat.

set -u
. ./node/state.sh
. ./node/each-pod.sh
. ./node/pod-link.sh
read_mtus && each_pod mend
