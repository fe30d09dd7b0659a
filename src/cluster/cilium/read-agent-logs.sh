# shellcheck shell=sh
# Prints the last lines of the logs of Cilium's agent and its init containers, the newest log last. Changes nothing.
# The kubelet keeps the log of the present and of the last attempt of each container, and deletes both with the pod.

cd /var/log/pods 2>/dev/null || exit 0
# The names of Envoy's and the operator's pods have another part.
# shellcheck disable=SC2045 # these names have no blanks, and the order is by time
for log in $(ls -rt -- kube-system_cilium-?????_*/*/*.log 2>/dev/null); do
  echo "== $log"
  # An agent that refuses a flag says so first, and then prints hundreds of lines of help.
  grep -m 1 '^[^ ]* std[a-z]* F Error: ' -- "$log" || true
  tail -n 100 -- "$log"
done
