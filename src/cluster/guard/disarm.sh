# shellcheck shell=sh
# Disarms a guard and removes it from the node. Succeeds too if it was disarmed before, or never existed.
# $1: the guard's folder. $2: name of its units. Exit code 95: the guard has fired.

. ./boot-unit.sh
. ../../access/program/places.sh
if [ -d "$1" ]; then
  ln -s disarmed "$1/decided" 2>/dev/null || [ "$(readlink "$1/decided")" = disarmed ] || exit 95
fi
remove_boot_unit "$2"
systemctl stop "$2.timer" 2>/dev/null
rm -rf -- "$1"
drop_program "$2"
rmdir -- "${1%/*}" 2>/dev/null
:
