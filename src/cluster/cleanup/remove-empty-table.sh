# shellcheck shell=sh
# Deletes the table "raw" if it has no rule: Cilium's first rule creates it, and iptables never deletes a table. Changes
# the node. Safe to run twice.

command -v nft >/dev/null || exit 0
content=$(nft list table ip raw 2>/dev/null) || exit 0
empty='(#.*|table ip raw \{|[[:space:]]*(chain (PREROUTING|OUTPUT) \{|type filter hook .* policy accept;|\})?)'
printf '%s\n' "$content" | grep -Eqvx "$empty" || nft delete table ip raw
