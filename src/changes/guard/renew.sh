# shellcheck shell=sh
# Restarts the time of an armed guard. Changes only its timer. One that has come due goes on watching its node.
# $1: the guard's folder. $2: name of its units. Exit code 95: the guard has fired.

[ "$(readlink "$1/decided")" != fired ] || exit 95
! systemctl is-active --quiet "$2.service" || exit 0
systemctl is-active --quiet "$2.timer" && systemctl restart "$2.timer"
