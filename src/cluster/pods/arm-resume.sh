# shellcheck shell=sh
# Starts a systemd timer on a server that resumes CronJobs later. Changes the node: the timer.
# $1: name of the units. $2: seconds until then. $3: resume-cronjobs.sh. Then its arguments.

set -eu
unit=$1 seconds=$2
# A file, as a guard's script is. It removes itself when it starts.
(umask 077 && printf 'rm -f -- "$0"\n%s\n' "$3" > "/run/$unit")
shift 3
systemctl stop "$unit.timer" 2>/dev/null || :
systemctl reset-failed "$unit.service" "$unit.timer" 2>/dev/null || :
exec systemd-run --quiet --collect --unit="$unit" --description='cni-migrate: resumes CronJobs' \
  --on-active="$seconds" --timer-property=AccuracySec=1s \
  --property=RuntimeMaxSec=900 -- /usr/bin/env /bin/sh "/run/$unit" "$@"
