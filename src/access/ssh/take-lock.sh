# shellcheck shell=sh
# Takes the lock of a migration on the node. Changes the node: FOLDER/lock.
# $1: FOLDER. $2: the owner, as JSON. Prints `taken`, or who has the lock.
# A folder cannot be renamed onto one that is not empty. So the lock appears with its owner in it, or not at all. The
# owner is an argument because stdin may end early with the connection: a lock with half an owner could only be removed
# by hand.

set -eu
umask 077
folder=$1 owner=$2
# prepare TEMPLATE: sets `new` to a folder with the owner in it.
prepare() {
  new=$(mktemp -d "$1") || return
  printf %s "$owner" > "$new/owner" || { rm -rf -- "$new"; return 1; }
}
if ! why=$(LC_ALL=C mkdir -p "$folder" 2>&1); then
  # Nobody can lock a node whose disk has no room for the folder. The other places keep a second operator out.
  case $why in *'No space left'*) echo taken; exit 0 ;; esac
  echo "$why" >&2
  exit 1
fi
if prepare "$folder/.lock.XXXXXX"; then
  sync -d -- "$new/owner" 2>/dev/null || sync
  place() { mv -T -- "$new" "$folder/lock"; }
else
  # A full disk must not bar a rollback. It still has room for a short link, and that too appears only where no lock is.
  prepare /run/cni-migrate-lock.XXXXXX
  place() { ln -sT -- "$new" "$folder/lock"; }
fi
for _ in 1 2 3; do
  if place 2>/dev/null; then echo taken; exit 0; fi
  if cat "$folder/lock/owner" 2>/dev/null; then rm -rf -- "$new"; exit 0; fi
  # A boot has ended a lock in /run.
  if [ -L "$folder/lock" ] && [ ! -e "$folder/lock" ]; then rm -f -- "$folder/lock"; fi
done
rm -rf -- "$new"
echo "$folder/lock is neither free nor taken" >&2
exit 1
