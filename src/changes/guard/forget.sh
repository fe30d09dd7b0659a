# shellcheck shell=sh
# Removes a guard that has fired. Changes only the guard's own files and units. Safe to run twice.
# $1: the guard's folder. $2: name of its units.

. ./boot-unit.sh
. ../../access/program/places.sh
remove_boot_unit "$2"
# systemd still knows a unit that ran at this boot.
systemctl daemon-reload
systemctl stop "$2.timer" 2>/dev/null
systemctl reset-failed "$2.timer" "$2.service" 2>/dev/null
rm -rf -- "$1"
drop_program "$2"
rmdir -- "${1%/*}" 2>/dev/null
:
