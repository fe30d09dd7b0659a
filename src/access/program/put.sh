# shellcheck shell=sh
# Saves the nodes' program for a visit. $1: its SHA-256. stdin: the program, packed with gzip.
# leave.sh removes it. If that never comes, it removes itself.

set -eu
. ./places.sh
. ./linger.sh
mkdir -p "${programs%/*}"
umask 077
mkdir -p "$programs"
trap 'rm -f "$programs/.$$"; rmdir "$programs" 2>/dev/null || :' EXIT
gzip -dc | head -c 67108864 > "$programs/.$$" || :
# A lost connection ends the input early, and so does a full disk.
[ "$(sha256sum < "$programs/.$$")" = "$1  -" ] || { echo "the program in $programs has a wrong SHA-256. Is that disk full?" >&2; exit 1; }
chmod 700 "$programs/.$$"
sync -d -- "$programs/.$$"
mv "$programs/.$$" "$programs/$1.visit"
linger "$programs/$1.visit"
