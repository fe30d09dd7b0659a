# shellcheck shell=sh
# For the recorder or the watcher of any release: node-program/internal/flows. $2: `flows` or `drops`.
# read     Prints the node's time, the service's end, how long it keeps its table, and that table. Changes nothing.
# remove   Ends the service, and removes everything.

. ../../access/program/places.sh
folder=/var/lib/cni-migrate/$2 live=/run/cni-migrate-$2 unit=cni-migrate-$2.service
if [ "$1" = remove ]; then
  systemctl stop "$unit" 2>/dev/null
  rm -rf "/etc/systemd/system/multi-user.target.wants/$unit" "/etc/systemd/system/$unit" "$folder" "$live" && drop_program "$2"
elif [ -f "$folder/settings" ] && read -r until_s keep_s _ < "$folder/settings"; then
  echo "clock $(date +%s) $until_s $keep_s"
  cat "$live/table" 2>/dev/null || cat "$folder/table" 2>/dev/null || :
fi
