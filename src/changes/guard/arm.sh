# shellcheck shell=sh
# Arms a guard: a systemd timer that runs fire.sh unless it is renewed or disarmed in time. Changes the node.
# $1 folder of the guard   $2 name of its units   $3 seconds until it fires   $4 the guard's time in seconds
# $5 fire.sh   $6 boot.sh   $7 script that saves what `restore` needs   $8 script that restores
# $9 addresses of other nodes, or `always` for a guard that fires whether or not its node is cut off
# Then the arguments of the saving script.
# Prints `armed`, or `renewed` if it was armed already. Exit code 95: the guard has fired.
# shellcheck disable=SC2154 # find.sh sets program

. ../../access/program/find.sh
set -eu
umask 077
. ./boot-unit.sh
. ./decide.sh
folder=$1 unit=$2 seconds=$3 time=$4 fire=$5 boot=$6 save=$7 restore=$8 peers=$9
shift 9
# Keep what it has saved: that is from before the step began. The present state may not be. A guard of another release is replaced.
if [ -e "$folder/armed" ] && [ ! -L "$folder/decided" ] && [ "$(cat "$folder/fire")" = "$(printf %s "$fire")" ] &&
  systemctl is-active --quiet "$unit.timer" && ! systemctl is-active --quiet "$unit.service"; then
  systemctl restart "$unit.timer"
  echo renewed
  exit 0
fi
if [ -e "$folder" ] || [ -e "/run/systemd/transient/$unit.timer" ] || [ -e "/run/systemd/transient/$unit.service" ]; then
  call_off "$folder" "$unit" || [ ! -e "$folder/armed" ] || exit 95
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
printf '%s\n' "$save" > save
echo "$time" > seconds
sh ./save "$@" >&2
if [ "$peers" != always ]; then
  printf '%s\n' "$peers" > peers
  ./program guard-witnesses >&2
  # It looks for that long before it fires.
  seconds=$((seconds > time / 12 ? seconds - time / 12 : 1))
fi
# The script is a file. As an argument, it would not outlast a daemon-reload: systemd can't read back what it writes of it.
cat > start <<END
systemd-run --quiet --collect --unit='$unit' --description='cni-migrate: guard of an unfinished step' \\
  --on-active=$seconds --timer-property=AccuracySec=1s -- /usr/bin/env /bin/sh '$folder/fire' '$folder'
END
: > armed
timeout 10 sync -d -- * . "$programs"
if [ -e at-boot ]; then
  cat > "$(boot_unit "$unit")" <<END
[Unit]
Description=cni-migrate: guard of an unfinished step, after a reboot
RequiresMountsFor=$folder $programs
ConditionPathExists=$folder/armed
Wants=network-online.target
After=network-online.target
Before=k3s.service k3s-agent.service
[Service]
Type=oneshot
TimeoutStartSec=$time
ExecStart=/usr/bin/env /bin/sh $folder/boot $folder
END
  ln -sf "$(boot_unit "$unit")" "$(boot_link "$unit")"
  timeout 10 sync -d -- "$(boot_unit "$unit")" /etc/systemd/system/multi-user.target.wants
fi
sh ./start
echo armed
