# shellcheck shell=sh
# Removes what is left of a watch on the node: its owner, and empty folders. $1: the watch's folder.

rm -f -- "$1/owner"
rmdir -- "$1" "$(dirname -- "$1")" 2>/dev/null || :
