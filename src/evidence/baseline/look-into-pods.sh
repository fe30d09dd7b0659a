# shellcheck shell=bash
# Looks into the network namespaces of pods. Changes nothing.
# $1 rounds   $2 seconds between them   $3 how often `ip route get` is asked for each address
# Then for each namespace `NUMBER<tab>PATH<tab>ADDRESS ADDRESS...`.
# Each round prints for each namespace, every line after its NUMBER:
#   ip ADDRESS WORDS      what `ip route get` said
#   rule TEXT             a line of `ip rule`
#   neigh TEXT            a line of `ip neigh`
#   group ADDRESS         a multicast group that was joined
#   sockets TCP LISTENING UDP TIMEWAIT
#   table NAME            a netfilter table in the namespace
#   gone                  the namespace does not exist
# No namespace is kept open between rounds, because a deleted pod's must be able to go.

set -u
export LC_ALL=C
PATH=$PATH:/usr/local/sbin:/usr/sbin:/sbin
command -v nsenter >/dev/null && command -v ip >/dev/null || { echo 'nsenter or ip is missing' >&2; exit 3; }
rounds=$1 pause=$2 asks=$3
shift 3
export asks
# shellcheck disable=SC2317 # runs in another bash, inside the namespace
inside() {
  local address number line
  for address in $1; do
    for ((number = 0; number < asks; number++)); do echo "route get $address"; done | ip -force -o -batch - 2>&1 |
      while IFS= read -r line; do case $line in 'Command failed'*) ;; *) echo "ip $address $line" ;; esac; done
  done
  { ip rule show; ip -6 rule show; } 2>/dev/null | sed 's/^/rule /'
  { ip -o neigh show; ip -6 -o neigh show; } | sed 's/^/neigh /'
  ip maddr show | awk '$1 ~ /^inet6?$/ { print "group", $2 }'
  cat /proc/net/tcp /proc/net/tcp6 /proc/net/udp /proc/net/udp6 2>/dev/null | awk '
    # The first line of each file names its columns; those of udp have "drops" at their end.
    /local_address/ { udp = /drops/; next }
    udp { u++; next }
    $4 == "0A" { l++; next }
    $4 == "06" { w++; next }
    { t++ }
    END { print "sockets", t + 0, l + 0, u + 0, w + 0 }'
  cat /proc/net/ip_tables_names /proc/net/ip6_tables_names 2>/dev/null | sed 's/^/table /'
  ! command -v nft >/dev/null || nft list tables 2>/dev/null | sed 's/^/table nft /'
}
export -f inside
exec 9<> <(:)
for ((round = 0; round < rounds; round++)); do
  [ "$round" = 0 ] || read -r -t "$pause" -u 9
  for line in "$@"; do
    IFS=$'\t' read -r number path addresses <<<"$line"
    [ -n "$number" ] || continue
    { nsenter --net="$path" -- bash -c 'inside "$@"' inside "$addresses" 2>/dev/null || echo gone; } | sed "s/^/$number /"
  done
done
exit 0
