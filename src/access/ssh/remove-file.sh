# shellcheck shell=sh
# Removes a file if it has the expected content. Safe to run twice.
# $1: the path. $2: its sha256. $3, if `folder`: its folder goes too when nothing else is in it. Exit codes that mean "nothing was changed": 90 not a regular file, 91 other content.

set -eu
path=$1 before=$2
remove_folder() { [ "${3-}" != folder ] || [ ! -d "${1%/*}" ] || [ -n "$(ls -A -- "${1%/*}")" ] || rmdir -- "${1%/*}"; }
. ./digest.sh
[ -L "$path" ] && exit 90
now=$(digest "$path") || exit 90
if [ "$now" = absent ]; then remove_folder "$@"; exit 0; fi
[ "$now" = "$before" ] || exit 91
rm -- "$path"
sync -d -- "$(dirname -- "$path")" 2>/dev/null || sync
remove_folder "$@"
