# shellcheck shell=sh
# Sets `program` to this release's program. If the node lacks that, the script prints the node's CPU and ends with 97.
# shellcheck disable=SC2154 # withDigests sets digests

. ./places.sh
for digest in $digests; do
  for program in "$programs/$digest"*; do [ ! -e "$program" ] || break 2; done
done
[ -e "$program" ] || { uname -m; exit 97; }
