# shellcheck shell=sh
# Facts "agent": the parts that Cilium's agent on this node calls degraded. Runs after facts/prelude.sh. Changes nothing.
# shellcheck disable=SC2154 # prelude.sh sets pace

. ./find-agent.sh
# `cilium-dbg status` leaves them out without the health endpoint, as in a trial. The header shows that the agent has answered.
agent_degraded() {
  timeout $((10 * pace)) k3s crictl exec -s "$agent_id" cilium-dbg shell -- db/show --columns=Level,Module,Component,Message,Error health |
    awk '($1 == "Level" || $1 == "Degraded") && ++n <= 21 { gsub(/  +/, "\t"); print substr($0, 1, 400) }'
}
if find_agent; then emit agent.degraded agent_degraded; fi
