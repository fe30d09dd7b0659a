# shellcheck shell=sh
# Starts a systemd timer on a server that resumes CronJobs later. Changes the node: the timer.
# $1: name of the units. $2: seconds until then. Then resume-cronjobs.sh, its name and arguments ($ doubled for
# systemd).

set -eu
unit=$1 seconds=$2
shift 2
systemctl stop "$unit.timer" 2>/dev/null || :
systemctl reset-failed "$unit.service" "$unit.timer" 2>/dev/null || :
exec systemd-run --quiet --collect --unit="$unit" --on-active="$seconds" --timer-property=AccuracySec=1s \
  --property=RuntimeMaxSec=900 -- /usr/bin/env /bin/sh -c "$@"
