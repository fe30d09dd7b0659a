# shellcheck shell=sh
# Arms a guard: a systemd timer that runs `restore` unless it is renewed or disarmed in time. Changes the node.
# $1 folder of the guard   $2 name of its units   $3 seconds until it fires   $4 seconds that `restore` may take
# $5 fire.sh   $6 boot.sh   $7 script that saves what `restore` needs   $8 script that restores
# Then the arguments of the saving script.
# Prints `armed`, or `renewed` if it was armed already. Exit code 95: the guard has fired.
# shellcheck disable=SC2154 # find.sh sets program

. ../../access/program/find.sh
set -eu
umask 077
. ./boot-unit.sh
folder=$1 unit=$2 seconds=$3 limit=$4 fire=$5 boot=$6 save=$7 restore=$8
shift 8
if [ -e "$folder/armed" ]; then
  [ "$(readlink "$folder/decided")" != fired ] || exit 95
  # Keep what it has saved: that is from before the step began. The present state may not be.
  if [ ! -L "$folder/decided" ] && systemctl is-active --quiet "$unit.timer"; then
    systemctl restart "$unit.timer"
    echo renewed
    exit 0
  fi
fi
if [ -e "$folder" ] || [ -e "/run/systemd/transient/$unit.timer" ] || [ -e "/run/systemd/transient/$unit.service" ]; then
  systemctl stop "$unit.timer" 2>/dev/null || :
  systemctl reset-failed "$unit.timer" "$unit.service" 2>/dev/null || :
fi
remove_boot_unit "$unit"
rm -rf -- "$folder"
mkdir -p "$folder"
cd "$folder"
ln -s "${program%%.*}.$unit" program
[ -e program ] || ln "$program" "${program%%.*}.$unit"
printf '%s\n' "$restore" > restore
printf '%s\n' "$boot" > boot
printf '%s\n' "$fire" > fire
sh -c "$save" guard-save "$@" >&2
: > armed
timeout 10 sync -d -- * . "$programs"
if [ -e at-boot ]; then
  cat > "$(boot_unit "$unit")" <<END
[Unit]
Description=cni-migrate: guard of an unfinished step, after a reboot
RequiresMountsFor=$folder
ConditionPathExists=$folder/armed
Before=k3s.service k3s-agent.service
[Service]
Type=oneshot
ExecStart=/usr/bin/env /bin/sh $folder/boot $folder
END
  ln -sf "$(boot_unit "$unit")" "$(boot_link "$unit")"
  timeout 10 sync -d -- "$(boot_unit "$unit")" /etc/systemd/system/multi-user.target.wants
fi
# The script is a file. As an argument, it would not outlast a daemon-reload: systemd can't read back what it writes of it.
systemd-run --quiet --collect --unit="$unit" --description='cni-migrate: guard of an unfinished step' \
  --on-active="$seconds" --timer-property=AccuracySec=1s \
  --property=RuntimeMaxSec="$limit" -- /usr/bin/env /bin/sh "$folder/fire" "$folder"
echo armed
