# shellcheck shell=bash
# Connects from a new pod as soon as it has a network, again and again. Changes nothing.
# $1 the pod's uid   $2 address   $3 port   $4 how long to wait for its network, in ms   $5 how long to try, in ms
# Prints for each attempt: its start in ms since 1970, its duration in ms, and how it ended. Ends early when the pod has
# connected ten times in a row, or is gone.

set -u
export LC_ALL=C
. ../../cluster/probes/now.sh
. ../../cluster/probes/note-probed.sh
. ../../access/knock.sh
# Nothing is ever written to this pipe: reading it with a timeout waits without starting a program.
exec 9<> <(:)
now
until=$((at + $4)) netns=
# The CNI library writes this file when the pod's network is ready.
while [ -z "$netns" ]; do
  # From capabilityArgs on come a pod's annotations and DNS options, which can look like these keys.
  netns=$(grep -hsF "$1" /var/lib/cni/results/*-eth0 |
    sed -n 's/"capabilityArgs":.*//; /"K8S_POD_UID","'"$1"'"/s/.*"netns":"\([^"]*\)".*/\1/p' | head -n 1)
  now
  [ "$at" -lt "$until" ] || exit 0
  [ -n "$netns" ] || read -r -t 0.1 -u 9
done
address=$2 port=$3

# Each sets `said`. A knock reaches neither the server's program nor the recorder of flows.
knock_once() {
  local ticket
  echo "$start $address $port" >&"$knocks"
  while read -r -t 1 -u "$answers" ticket said; do [ "$ticket" != "$start" ] || return 0; done
  echo "$start" >&"$knocks"
  said=timeout
}
connect_once() {
  # shellcheck disable=SC2016 # these are the inner shell's arguments
  said=$(timeout 1 nsenter --net="$netns" -- bash -c 'exec 3<>"/dev/tcp/$1/$2"' connect "$address" "$port" 2>&1)
  case $? in 0) said=ok ;; 124) said=timeout ;; esac
}
if [ -n "$knocker" ]; then
  export -f knock
  exec {answers}<> <(:)
  exec {knocks}> >(exec nsenter --net="$netns" -- bash -c knock 1>&"$answers" 2>/dev/null)
  read -r -t 3 -u "$answers" || exit 0
  kind=tcp
else kind=whole
fi
note_probed "-"$'\t'"$netns"$'\t'"$address"$'\t'"$port"$'\t'"$kind"

now
until=$((at + $5)) connected=0
while [ "$at" -lt "$until" ] && [ "$connected" -lt 10 ] && [ -e "$netns" ]; do
  start=$at
  if [ -n "$knocker" ]; then knock_once; else connect_once; fi
  case $said in
    ok | timeout) how=$said ;;
    *refused*) how=refused ;;
    *unreachable* | *'No route to host'*) how=unreachable ;;
    *) how=other ;;
  esac
  now
  echo "$start $((at - start)) $how"
  if [ "$how" = ok ]; then connected=$((connected + 1)); else connected=0; fi
  read -r -t 0.1 -u 9
  now
done
exit 0
