# shellcheck shell=sh
# Measures for weeks what kube-router refuses on a node, how often its rules and pods change, and whether programs wait for
# the xtables lock. Runs in the node's network. Changes nothing but its own file.
# $0: rules   $1: folder of node_exporter's textfile collector   $2: the node's /proc   $3: containerd's files of the pods' networks

set -u
export LC_ALL=C
proc=$2 networks=$3
. ../baseline/savers.sh
. ./metric.sh

# The lines of pod-names.awk and reject-counters.awk, of all pods and rule sets.
look() {
  # A file may be gone when its turn comes, and has no end of line.
  for one in "$networks"/*-eth0; do
    { IFS= read -r line <"$one"; } 2>/dev/null
    printf '%s\n' "${line-}"
  done | awk "$(cat ./pod-names.awk)"
  list_savers | while read -r name saver; do
    # The asterisk is a table without an end, which awk refuses.
    { "$saver" -c -t filter || echo '*'; } |
      awk -v set="$name" -v all=1 "$(cat ../baseline/reject-counters.awk)" || exit 1
  done
}
# Seconds since boot.
clock() {
  read -r now _ </proc/uptime
  now=${now%.*}
}
# CPU time of this shell and of all programs that it has run, in 1/100 s.
cpu_time() {
  read -r stat </proc/self/stat
  # shellcheck disable=SC2086 # one word for each number
  set -- $stat
  cpu=$((${14} + ${15} + ${16} + ${17}))
}

clock
begun=$now before=$now due=$now written=$((now - 30))
links=none started=0 waited=0
last=first metrics='' read_at=0
while :; do
  clock
  # A pod has one link on its node: veth with flannel, lxc with Cilium.
  set -- /sys/class/net/veth* /sys/class/net/lxc[!_]*
  [ "$links" != none ] || links=$*
  for link; do
    case " $links " in *" $link "*) ;; *) [ ! -e "$link" ] || started=$((started + 1)) ;; esac
  done
  links=$*

  # A line with an arrow is a process that waits. Only iptables-legacy takes the lock.
  # shellcheck disable=SC2013 # one number a line
  for pid in $(awk '$2 == "->" && $3 == "FLOCK" { print $6 }' "$proc/locks"); do
    # Any pod can call its program iptables, and let it wait in its own network.
    # shellcheck disable=SC3013 # BusyBox has it
    [ "$proc/$pid/net/dev" -ef "$proc/self/net/dev" ] || continue
    read -r program 2>/dev/null <"$proc/$pid/comm" || continue
    case $program in
      iptables* | ip6tables* | xtables*)
        waited=$((waited + now - before))
        break
        ;;
    esac
  done
  before=$now

  if [ "$now" -ge "$due" ]; then
    if sample=$(look); then
      read_at=$(date +%s)
      [ "$sample" = "$last" ] ||
        metrics=$(printf '%s\n' "$metrics" before "$last" now "$sample" | awk "$(cat ./add-refusals.awk)")
      last=$sample
    fi
    # At most 1 % of a core, which is 1/100 s each second.
    cpu_time
    due=$((begun + cpu))
  fi

  # Not more often, because some nodes have SD cards.
  if [ $((now - written)) -ge 30 ]; then
    written=$now
    {
      [ -z "$metrics" ] || printf '%s\n' "$metrics"
      metric cni_migrate_pods_started_total counter 'Pods that got a network on this node.' '' "$started"
      metric cni_migrate_xtables_lock_wait_seconds_total counter \
        'Time in which iptables waited for the xtables lock.' '' "$waited"
      measured "$read_at"
    } | save || exit 1
  fi
  sleep 1
done
