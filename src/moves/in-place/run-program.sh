# shellcheck shell=sh
# Sends the request $1 to this release's program. stdin: its JSON. Changes the node.
# Ends with 96 if the node has no keeper, and the request makes none.

. ./places.sh
status=96
if [ -e "$folder/settings" ] || [ "$1" = stand-by ]; then
. ../../access/program/find.sh
  "$program" "$1"
  status=$?
fi
# A node without a keeper keeps nothing of one.
[ -e "$folder/settings" ] || { rm -rf "$programs"/current* "$programs"/*[0-9a-f][0-9a-f][0-9a-f][0-9a-f] "$live" "$folder"; rmdir "$programs" 2>/dev/null; }
exit $status
