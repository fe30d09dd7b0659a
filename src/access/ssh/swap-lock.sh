# shellcheck shell=sh
# Gives the lock of a migration to a new owner. The node is locked at every moment. Changes the node: FOLDER/lock.
# $1: FOLDER. $2: the nonce of the present owner. $3: the new owner, as JSON.
# Prints `swapped`. If the lock is somebody else's, or the disk is full, it prints and changes nothing.

set -eu
umask 077
lock=$1/lock
# On a full disk, the lock is a link to a folder in /run. The new file is made beside that folder, so that mv is a rename.
if [ -L "$lock" ]; then lock=$(readlink -- "$lock"); fi
new=$(mktemp "${lock%/*}/.owner.XXXXXX" 2>/dev/null) || exit 0
trap 'rm -f -- "$new"' EXIT
printf %s "$3" 2>/dev/null > "$new" || exit 0
sync -d -- "$new" 2>/dev/null || sync
grep -qsF -- "\"nonce\":\"$2\"" "$lock/owner" || exit 0
mv -f -- "$new" "$lock/owner"
echo swapped
