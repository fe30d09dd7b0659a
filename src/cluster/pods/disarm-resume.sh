# shellcheck shell=sh
# Stops the timer of arm-resume.sh. Safe to run twice. $1: name of the units.

systemctl stop "$1.timer" 2>/dev/null
systemctl reset-failed "$1.service" "$1.timer" 2>/dev/null
rm -f -- "/run/$1"
[ "$(systemctl show -p ActiveState --value "$1.timer")" = inactive ]
