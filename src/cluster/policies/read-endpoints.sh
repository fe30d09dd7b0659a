# shellcheck shell=sh
# Facts "endpoints": Cilium's endpoints on this node, and what their policy maps in the kernel hold.
# Runs after facts/prelude.sh. Changes nothing.

. ../cilium/find-agent.sh
in_agent() { timeout 30 k3s crictl exec -s "$agent_id" "$@"; }
if find_agent; then
  # The maps first: an entry that an agent adds meanwhile is then never taken for one that no policy has.
  emit endpoints.maps in_agent cilium-dbg bpf policy get --all -n
  emit endpoints.list in_agent cilium-dbg endpoint list -o json
fi
