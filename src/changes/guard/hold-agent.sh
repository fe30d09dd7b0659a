# shellcheck shell=sh
# Keeps Cilium's agent from starting. Changes the node: a file takes the place of the agent's state folder, /run/cilium.
# The kubelet cannot start the agent's containers then, however often it tries. This needs no API, kubelet or
# containerd, and K3s goes on running. /run is in memory, so this runs again after a reboot, before K3s starts:
# switching a node off and on must not cut it off again.
# Prints one line: `done: WHAT` or `failed: WHAT`.

if [ ! -f /run/cilium ]; then
  # Keep the state: an agent that starts again recognises its pods by it.
  [ ! -d /run/cilium ] || mv -T /run/cilium /run/cilium.held-by-cni-migrate
  echo "put here by the guard of cni-migrate: holds Cilium's agent down" > /run/cilium
fi
if [ -f /run/cilium ]; then echo "done: hold Cilium's agent down"; else echo "failed: hold Cilium's agent down"; fi
