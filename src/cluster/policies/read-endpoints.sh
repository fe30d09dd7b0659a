# shellcheck shell=sh
# Facts "endpoints": Cilium's endpoints on this node, and what their policy maps in the kernel hold.
# Runs after facts/prelude.sh. Changes nothing.

endpoints_agent=$(timeout 20 k3s crictl ps -q --name '^cilium-agent$' 2>/dev/null | head -n 1)
in_agent() { timeout 30 k3s crictl exec -s "$endpoints_agent" "$@"; }
if [ -n "$endpoints_agent" ]; then
  # The maps first: an entry that an agent adds meanwhile is then never taken for one that no policy has.
  emit endpoints.maps in_agent cilium-dbg bpf policy get --all -n
  emit endpoints.list in_agent cilium-dbg endpoint list -o json
fi
