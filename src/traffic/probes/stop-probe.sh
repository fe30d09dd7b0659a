# shellcheck shell=sh
# Stops a probe's unit. Its results stay. Safe to run twice.
# $1: the probe's folder. $2: name of its unit. Prints `there` if it has results, else `none`.

systemctl stop "$2.service" 2>/dev/null
systemctl is-active --quiet "$2.service" && { echo "the unit $2 does not stop" >&2; exit 1; }
# That of a release in shell.
rm -rf -- "/run/$2"
[ -e "$1/results" ] && echo there || echo none
