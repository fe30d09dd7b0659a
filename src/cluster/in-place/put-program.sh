# shellcheck shell=sh
# Saves the nodes' program under its SHA-256, $1. stdin: the program, packed with gzip. Changes the node.

set -eu
umask 077
. ./places.sh
mkdir -p "$programs"
trap 'rm -f "$programs/.$$"' EXIT
gzip -dc | head -c 67108864 > "$programs/.$$"
# A lost connection ends the input early, and so does a full disk.
[ "$(sha256sum < "$programs/.$$")" = "$1  -" ] || { echo "the program in $programs has a wrong SHA-256" >&2; exit 1; }
chmod 700 "$programs/.$$"
sync -d -- "$programs/.$$"
mv "$programs/.$$" "$programs/$1"
