# shellcheck shell=sh
# Facts "netfilter": all rule sets, ipsets and nft tables of the node.
# Runs after facts/prelude.sh. Changes nothing.
# shellcheck disable=SC2154 # prelude.sh sets pace

. ./read-iptables.sh
. ./read-versions.sh
list_tables() { printf '%s\n' "$nft_tables"; return "$nft_code"; }
# Rules of nft's own in the tables of iptables: `ip filter insert rule ... drop`. iptables-save prints them without their
# conditions, or not at all. Every rule of iptables has a counter, and none looks into sets of nft. Only the bytecode tells
# nft's `tcp dport { 22, 80 }` from `-m multiport --dports 22,80`: nft prints both alike.
native_rules() {
  list_tables | sed -nE 's/^table (ip6? (filter|nat|mangle|raw|security))$/\1/p' | while read -r family table; do
    { timeout $((20 * pace)) nft -a --debug=netlink list table "$family" "$table" || echo unread; } | awk -v table="$family $table" '
      $0 == "unread" { print table ": nft could not list this table" }
      /^ip6? / { handle = $4; next }
      /^  \[ lookup / { looks[handle] = 1; next }
      /^\tchain / { chain = $2; next }
      /^\t}/ { chain = "" }
      chain != "" && !/^\t\t(type |policy |comment )/ && (!/ ?counter packets / || $NF in looks) {
        sub(/^\t+/, "")
        sub(/ # handle [0-9]+$/, "")
        print table " " chain ": " $0
      }'
  done
}
# The other tables. A block list may have a million addresses, so the elements of a long set are left out.
other_tables() {
  list_tables | sed -E '/^table ip6? (filter|nat|mangle|raw|security|kube-proxy)$/d' | head -n 64 | while read -r _ family table; do
    [ -z "$table" ] || timeout $((20 * pace)) nft -s -y list table "$family" "$table" | awk '
      /^\t\telements = / { inside = 1; count = 0; held = "" }
      inside && /^\t}/ { inside = 0; if (count <= 200) printf "%s", held }
      inside { if (++count <= 200) held = held $0 "\n"; next }
      ++lines <= 20000'
  done
}
! has iptables || emit netfilter.version iptables --version
if has nft; then
  nft_tables=$(nft list tables 2>/dev/null)
  nft_code=$?
  emit netfilter.tables list_tables
  emit netfilter.native native_rules
  emit netfilter.listings other_tables
fi
# To list a table of ebtables-legacy would load its module. In the table broute, DROP drops nothing: it means "route".
for table in filter nat; do
  [ -d "/sys/module/ebtable_$table" ] || continue
  for program in ebtables-legacy ebtables; do
    # Version 1 is ebtables-nft, whose tables nft has listed.
    case $("$program" --version 2>/dev/null) in *' v2.'*) ;; *) continue ;; esac
    emit "netfilter.ebtables-$table" timeout $((20 * pace)) "$program" -t "$table" -L
    break
  done
done
