# shellcheck shell=bash
# Shows what Cilium drops on this node. Changes nothing but its own folder.
# start TOKEN   Watches for at most a minute. Fails if the agent does not begin to report within 3 s.
# stop TOKEN    Prints the first megabyte of what `cilium-dbg monitor` has printed, and ends it.

set -u
. ./until-told.sh
. ../cilium/find-agent.sh
folder="/run/cni-migrate-drops.$2"

if [ "$1" = stop ]; then
  cat "$folder/said" || exit 1
  tell "$folder"
  exit 0
fi

find_agent || { echo "Cilium's agent does not run" >&2; exit 3; }
# shellcheck disable=SC2317 # when_told calls it
end_monitor() { kill "$(cat "$folder/pid")"; }
when_told "$folder" 60 end_monitor || exit 4
: >"$folder/said"
# The shell outlasts the monitor, so that its number is nobody else's when it is killed.
(
  trap '' HUP
  ulimit -f 1024
  timeout 65 nsenter --target "$agent_pid" --mount --pid cilium-dbg monitor --type drop >>"$folder/said" 2>&1 &
  trap 'kill %1; exit' TERM
  wait
  read -r -t 65 <> <(:)
) </dev/null >/dev/null 2>&1 &
echo "$!" >"$folder/pid"
for _ in {1..60}; do
  grep -q '^Press Ctrl-C' "$folder/said" && exit 0
  sleep 0.05
done
tell "$folder"
echo 'cilium-dbg monitor did not start' >&2
exit 5
