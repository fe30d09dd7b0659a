# shellcheck shell=sh
# Gives the order $1 to this release's program. stdin: its JSON. Changes the node.
# If the node lacks that program, this prints its CPU and ends with 97, or with 96 if it has no keeper either.
# shellcheck disable=SC2154 # program.ts sets digests

. ./places.sh
status=97
for digest in $digests; do
  [ ! -x "$programs/$digest" ] || { "$programs/$digest" "$1"; status=$?; }
done
[ $status != 97 ] || uname -m
# A node without a keeper keeps nothing.
[ -e "$folder/settings" ] || { rm -rf "$programs" "$live" "$folder"; [ $status != 97 ] || status=96; }
exit $status
