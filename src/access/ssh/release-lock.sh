# shellcheck shell=sh
# Releases the lock of a migration if it is the caller's. Safe to run twice.
# $1: the folder that has the lock. $2: the nonce of its owner.

set -eu
# A node whose disk was full may have got no lock, and the folder later.
[ -d "$1/lock" ] || { rmdir -- "$1" 2>/dev/null || :; exit 0; }
grep -qF -- "\"nonce\":\"$2\"" "$1/lock/owner" || exit 0
lock=$1/lock
# On a full disk, it is a link to a folder in /run.
if [ -L "$lock" ]; then lock=$(readlink -- "$lock"); rm -f -- "$1/lock"; fi
rm -f -- "$lock/owner"
rmdir -- "$lock" 2>/dev/null || :
rmdir -- "$1" 2>/dev/null || :
