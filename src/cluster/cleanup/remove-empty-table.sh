# shellcheck shell=sh
# Deletes the table "raw" if it has no rule: Cilium's first rule creates it, and iptables never deletes a table. Changes
# the node. Safe to run twice.

command -v nft >/dev/null || exit 0
empty='(#.*|table ip6? raw \{|[[:space:]]*(chain (PREROUTING|OUTPUT) \{|type filter hook .* policy accept;|\})?)'
for family in ip ip6; do
  content=$(nft list table $family raw 2>/dev/null) || continue
  printf '%s\n' "$content" | grep -Eqvx "$empty" || nft delete table $family raw || exit
done
