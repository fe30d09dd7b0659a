# shellcheck shell=sh
# Removes a probe's folder, and those above it if they are empty. $1: the probe's folder.

rm -rf -- "$1"
rmdir -- "$(dirname -- "$1")" "$(dirname -- "$(dirname -- "$1")")" 2>/dev/null || :
