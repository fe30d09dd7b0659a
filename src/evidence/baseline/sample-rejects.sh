# shellcheck shell=bash
# Samples kube-router's REJECT counters for a time. Changes nothing, and ends by itself if the connection is lost.
# $1 how long, in ms   $2 CPU time of the slices before, in ms   $3 ms since the first of them began
# Prints `begin AT`, then for each sample one of
#   sample AT CPU new     the state, in the lines of reject-counters.awk, and `.`
#   sample AT CPU same    the state did not change since the last sample
#   failed AT CPU BASE64  what iptables-save said
# and at last `end AT DUE`: when the next sample may be taken.
# AT and DUE are ms since 1970. CPU is the time that this slice has used so far, in ms.

set -u -o pipefail
export LC_ALL=C
length=$1 spent=$2 since=$3

. ../../cluster/netfilter/programs.sh
. ./now.sh
now
begin=$at
echo "begin $at"
[ -x "$(command -v awk)" ] || { echo 'awk is missing' >&2; exit 3; }
# Pipes to itself. 9: to wait, and to read what `times` prints, without starting a program. 8: for error messages.
exec 8<> <(:) 9<> <(:)

to_ms() {
  local seconds=${1#*m}
  seconds=${seconds%s}
  ms=$((${1%%m*} * 60000 + 10#${seconds%.*} * 1000 + 10#${seconds#*.}))
}
# CPU time of this shell and of the programs that it has run, in ms.
cpu_time() {
  local line each
  cpu=0
  times >&9
  for line in 1 2; do
    read -r -u 9 line
    for each in $line; do to_ms "$each"; cpu=$((cpu + ms)); done
  done
}

declare -A savers=()
for name in ip-nft ip-legacy ip6-nft ip6-legacy; do
  # The legacy program creates the tables that it reads.
  case $name in
    ip-legacy) grep -qsx filter /proc/net/ip_tables_names || continue ;;
    ip6-legacy) grep -qsx filter /proc/net/ip6_tables_names || continue ;;
  esac
  saver=$(xtables_saver "$name") && savers[$name]=$saver
done
[ ${#savers[@]} -gt 0 ] || { echo 'no iptables-save, and none that came with K3s' >&2; exit 4; }

look() {
  local name
  for name in "${!savers[@]}"; do
    "${savers[$name]}" -c -t filter | awk -v set="$name" "$(cat ./reject-counters.awk)" || return
  done
}
why() {
  local line said=
  while read -r -t 0.05 -u 8 line; do said=$line; done
  printf %s "${said:0:200}" | base64 -w0
}

last=none cpu=0
while :; do
  now
  started=$at before=$cpu
  state=$(look 2>&8)
  code=$?
  cpu_time
  if [ "$code" = 0 ]; then
    if [ "$state" = "$last" ]; then
      echo "sample $started $cpu same"
    else
      printf 'sample %s %s new\n%s\n.\n' "$started" "$cpu" "$state"
    fi
    if [ "$last" = none ] && [ -n "$state" ]; then
      # The other rule sets have nothing of kube-router's. The next slice reads them again.
      for name in "${!savers[@]}"; do [[ $state == *"G $name "* ]] || unset "savers[$name]"; done
    fi
    last=$state
  # A torn read is left out. The next sample has its packets, unless a sync comes first.
  elif [ "$code" != 75 ]; then
    echo "failed $started $cpu $(why)"
  fi
  cost=$((cpu - before))
  # At most 2 % of a core, which is 1 ms of 50, and at most one sample a second.
  due=$((started + 50 * cost))
  # The same for all samples since the first slice began, and the next one.
  whole=$((begin - since + 50 * (spent + cpu + cost)))
  [ "$due" -ge "$whole" ] || due=$whole
  [ "$due" -ge $((started + 1000)) ] || due=$((started + 1000))
  [ $((due - begin)) -lt "$length" ] || break
  now
  if [ "$due" -gt "$at" ]; then
    printf -v pause '%d.%03d' $(((due - at) / 1000)) $(((due - at) % 1000))
    read -r -t "$pause" -u 9
  fi
done
now
echo "end $at $due"
