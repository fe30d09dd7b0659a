# shellcheck shell=sh
# Lets a probe end: no new attempts, and a wait for those that have begun. Changes the probe's folder.
# $1: its folder. $2: name of its unit. $3: how long to wait at most, in tenths of a second.

[ -d "$1" ] || exit 0
: > "$1/end"
left=$3
while [ "$left" -gt 0 ] && systemctl is-active --quiet "$2.service"; do sleep 0.1; left=$((left - 1)); done
