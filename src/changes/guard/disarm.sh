# shellcheck shell=sh
# Disarms a guard and removes it from the node. Succeeds too if it was disarmed before, or never existed.
# $1: the guard's folder. $2: name of its units. Exit code 95: the guard has fired.

. ./boot-unit.sh
. ./decide.sh
. ../../access/program/places.sh
call_off "$1" "$2" || exit 95
remove_boot_unit "$2"
rm -rf -- "$1"
drop_program "$2"
rmdir -- "${1%/*}" 2>/dev/null
:
