# shellcheck shell=sh
# Ends an agent of Cilium whose pod was deleted while its node's K3s is stopped. Changes the node.

. ../../cluster/cilium/find-agent.sh
find_agents | while read -r _ pid; do kill -s KILL "$pid" 2>/dev/null || :; done
