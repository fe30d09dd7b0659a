# shellcheck shell=sh
# Chooses between the host's and K3s' programs for rules and sets. Functions only; changes nothing.
# Each prints the program's path, and fails when the node has none.
# xtables_saver NAME   NAME is a rule set: ip-nft, ip-legacy, ip6-nft, ip6-legacy. For writing: restorer.sh
# ipset_program

. ../../access/ssh/path.sh
of_host() { found=$(command -v "$1") && [ "${found#"$bundled"/}" = "$found" ] && echo "$found"; }
# As a number that can be compared: 1.8.7 is 1008007. 0 if the program does not tell.
version_of() {
  "$1" --version 2>/dev/null | awk 'NR == 1 { split(substr($2, 2), part, /[.,]/) }
    END { print part[1] * 1000000 + part[2] * 1000 + part[3] }'
}
# xtables_of_host|xtables_of_k3s NAME save|restore
xtables_of_host() {
  family=${1%-*}tables backend=${1#*-}
  of_host "$family-$backend-$2" && return
  # Where a distribution has only `iptables-save`, its version names the backend.
  plain=$(of_host "$family") || return
  case $("$plain" --version 2>/dev/null) in
    *nf_tables*) [ "$backend" = nft ] ;;
    ?*) [ "$backend" = legacy ] ;;
    *) false ;;
  esac && of_host "$family-$2"
}
xtables_of_k3s() { command -v "$bundled/aux/${1%-*}tables-${1#*-}-$2"; }
# Before 1.8.8, iptables-nft prints the rules of newer programs without `-m mark`: restored, they match every packet.
# Otherwise the host's is better: it knows the extensions that were installed there.
xtables_saver() {
  hosts=$(xtables_of_host "$1" save) || { xtables_of_k3s "$1" save; return; }
  if [ "${1#*-}" = nft ] && xtables_of_k3s "$1" save >/dev/null && [ "$(version_of "$hosts")" -lt 1008008 ]; then xtables_of_k3s "$1" save
  else echo "$hosts"; fi
}
# kube-router makes its sets with K3s' ipset, and an older one may refuse to list them.
ipset_program() {
  hosts=$(of_host ipset) || { command -v ipset; return; }
  if [ -e "$bundled/ipset" ] && [ "$(version_of "$bundled/ipset")" -gt "$(version_of "$hosts")" ]; then echo "$bundled/ipset"
  else echo "$hosts"; fi
}
