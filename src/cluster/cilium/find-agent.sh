# shellcheck shell=sh
# Finds Cilium's agent on this node, also while K3s and containerd are stopped. Functions only. Changes nothing.
# Any pod can have the agent's names, labels, files and process name. It can't be in kube-system.

# Prints `CONTAINER_ID PID` of each agent that runs.
find_agents() (
  cd /run/k3s/containerd/io.containerd.runtime.v2.task/k8s.io 2>/dev/null || exit 0
  grep -lsF '"io.kubernetes.cri.container-name":"cilium-agent"' -- */config.json | while IFS=/ read -r id _; do
    # In a text that the pod's owner wrote, each quote follows a backslash. A key of theirs would add a line.
    names=$(grep -soE '[{,]"io\.kubernetes\.cri\.(container-name|sandbox-namespace)":"[^"]*"' "$id/config.json" | cut -d '"' -f 2,4)
    [ "$names" = 'io.kubernetes.cri.container-name"cilium-agent
io.kubernetes.cri.sandbox-namespace"kube-system' ] || continue
    # A bundle outlasts its process while containerd is stopped, and the number may be another's by now.
    pid=$(cat "$id/init.pid" 2>/dev/null) && grep -qsF "$id" "/proc/$pid/cgroup" && echo "$id $pid"
  done
  exit 0
)

# Sets agent_id and agent_pid. Fails if no agent runs.
find_agent() {
  agent_pid=$(find_agents | head -n 1)
  agent_id=${agent_pid% *} agent_pid=${agent_pid#* }
  [ -n "$agent_id" ]
}
