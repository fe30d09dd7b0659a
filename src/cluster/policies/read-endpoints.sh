# shellcheck shell=sh
# Facts "endpoints": Cilium's endpoints on this node, and what their policy maps in the kernel hold.
# Runs after facts/prelude.sh. Changes nothing.
# shellcheck disable=SC2154 # prelude.sh sets pace

. ../cilium/find-agent.sh
in_agent() { timeout $((30 * pace)) k3s crictl exec -s "$agent_id" "$@"; }
if find_agent; then
  # The maps first: an entry that an agent adds meanwhile is then never taken for one that no policy has.
  emit endpoints.maps in_agent cilium-dbg bpf policy get --all -n
  emit endpoints.list in_agent cilium-dbg endpoint list -o json
  # From 1.20 on, the list names an endpoint's sandbox, and not its pod.
  emit endpoints.pods find /var/lib/cni/results -name '*-eth0' -exec awk "$(cat ../host/list-pods.awk)" {} +
fi
