# shellcheck shell=sh
# Takes the lock of a migration on the node. Changes the node: FOLDER/lock.
# $1: FOLDER. $2: the owner, as JSON. Prints `taken`, or who has the lock.
# A folder cannot be renamed onto one that is not empty. So the lock appears with its owner in it, or not at all. The
# owner is an argument because stdin may end early with the connection: a lock with half an owner could only be removed
# by hand.

set -eu
umask 077
mkdir -p "$1"
new=$(mktemp -d "$1/.lock.XXXXXX")
printf %s "$2" > "$new/owner"
sync -d -- "$new/owner" 2>/dev/null || sync
for _ in 1 2 3; do
  if mv -T -- "$new" "$1/lock" 2>/dev/null; then echo taken; exit 0; fi
  if cat "$1/lock/owner" 2>/dev/null; then rm -rf -- "$new"; exit 0; fi
done
rm -rf -- "$new"
echo "$1/lock is neither free nor taken" >&2
exit 1
