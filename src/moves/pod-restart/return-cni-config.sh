# shellcheck shell=sh
# Removes Cilium's CNI configuration from the folder that K3s uses, and gives those that Cilium renamed their names
# back, unless K3s has written new ones. Changes the node. Safe to run twice.
# $1: the folder. $2: name of Cilium's configuration. Then renamed files that are not Cilium's doing: they stay.

dir=$1 conf=$2
shift 2
rm -f -- "$dir/$conf"
for kept in "$dir"/*.cilium_bak; do
  [ -e "$kept" ] || continue
  for stranger; do [ "$stranger" != "$kept" ] || continue 2; done
  if [ -e "${kept%.cilium_bak}" ]; then rm -f -- "$kept"; else mv -- "$kept" "${kept%.cilium_bak}"; fi
done
