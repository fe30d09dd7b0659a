# shellcheck shell=sh
# Releases the lock of a migration if it is the caller's. Safe to run twice.
# $1: the folder that has the lock. $2: the nonce of its owner.

set -eu
[ -d "$1/lock" ] || exit 0
grep -qF -- "\"nonce\":\"$2\"" "$1/lock/owner" || exit 0
rm -f -- "$1/lock/owner"
rmdir -- "$1/lock" 2>/dev/null || :
rmdir -- "$1" 2>/dev/null || :
