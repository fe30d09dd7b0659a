# shellcheck shell=sh
# Starts probe.sh as a systemd unit that survives the connection, or gives new targets to one that runs. Changes the
# node: the unit, and the probe's folder.
# $1 folder   $2 name of the unit   $3 seconds until it ends by itself   $4 probe.sh ($ doubled for systemd)
# $5 ms between rounds   $6 ms until an attempt is given up.   stdin: the targets.

set -eu
umask 077
folder=$1 unit=$2 seconds=$3 prober=$4 interval=$5 attempt=$6
mkdir -p "$folder"
new=$(mktemp "$folder/.targets.XXXXXX")
cat > "$new"
mv -f -- "$new" "$folder/targets"
[ -e "$folder/results" ] || : > "$folder/results"
if systemctl is-active --quiet "$unit.service"; then exit 0; fi
systemctl reset-failed "$unit.service" 2>/dev/null || :
systemd-run --quiet --collect --unit="$unit" --property=RuntimeMaxSec="$seconds" -- \
  /usr/bin/env "$(command -v bash)" -c "$prober" connect-probe loop "$attempt" "$folder" "/run/$unit" "$interval"
