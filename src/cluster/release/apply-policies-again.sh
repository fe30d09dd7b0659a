# shellcheck shell=sh
# Makes Cilium's agent write the policy maps of all pods of this node again. It knows only what it has written itself, so
# it switches policies off and on again, or on and off: for about two seconds everybody can reach these pods, or only who
# may.
# Changes the node.

. ../cilium/find-agent.sh
# A lost connection must not leave it half done.
trap '' HUP INT TERM PIPE
find_agent || { echo "no agent of Cilium runs" >&2; exit 1; }
dbg() { timeout 30 k3s crictl exec -s "$agent_id" cilium-dbg "$@"; }

# Waits until every endpoint is ready and policies are in force on some (yes) or on none (no).
wait_until() {
  for _ in 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28 29 30; do
    found=$(dbg endpoint list | awk '
      /^[0-9]/ { if ($NF != "ready") busy = 1; if (/Enabled|Audit/) on = 1 }
      END { print busy ? "busy" : on ? "yes" : "no" }')
    [ "$found" = "$1" ] && return 0
    sleep 0.5
  done
  echo "policies are not in the expected state after 30 looks: $found, not $1" >&2
  return 1
}

mode=$(dbg config | sed -n 's/^PolicyEnforcement *: *//p')
case $mode in
  '') echo "the agent does not tell whether it enforces policies" >&2; exit 1 ;;
  never) other=default now=no then=yes ;;
  *) other=never now=yes then=no ;;
esac
wait_until $now || exit 1
dbg config "PolicyEnforcement=$other" >/dev/null
wait_until $then
dbg config "PolicyEnforcement=$mode" >/dev/null && wait_until $now && exit 0
# It must not stay so. The kubelet starts the agent again, with the mode of its configuration.
timeout 60 k3s crictl stop "$agent_id" >/dev/null
exit 1
