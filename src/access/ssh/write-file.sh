# shellcheck shell=sh
# Replaces a file in one step, so that others see the old or the new one, never a part. A link is followed and stays.
# $1 path   $2 sha256 that it must have now, or `absent`   $3 sha256 of the new content   $4 mode   $5 UID:GID
# stdin: the new content. Safe to run twice.
# Exit codes that mean "nothing was changed": 90 not a regular file, 91 not the expected content, 92 no such folder,
# 93 the new content arrived incomplete.

set -eu
umask 077
path=$1 before=$2 after=$3 mode=$4 owner=$5
. ./digest.sh
# Without -d, uutils' sync writes out every file system, and a mount that needs the network can block it.
persist() { sync -d -- "$1" 2>/dev/null || sync; }
target=$(readlink -f -- "$path") || exit 92
folder=$(dirname -- "$target")
[ -d "$folder" ] || exit 92
now=$(digest "$target") || exit 90
[ "$now" = "$before" ] || [ "$now" = "$after" ] || exit 91
new=$(mktemp "$folder/.cni-migrate.XXXXXX")
trap 'rm -f -- "$new"' EXIT
cat > "$new"
[ "$(digest "$new")" = "$after" ] || exit 93
chown "$owner" -- "$new"
chmod "$mode" -- "$new"
persist "$new"
now=$(digest "$target") || exit 90
[ "$now" = "$before" ] || [ "$now" = "$after" ] || exit 91
mv -fT -- "$new" "$target"
persist "$folder"
