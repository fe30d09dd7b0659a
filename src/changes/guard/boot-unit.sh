# shellcheck shell=sh
# The systemd unit that runs boot.sh when the node boots. Functions only.
# Only a boot reads this unit, so systemd needs no reload when it is written or removed.

boot_unit() { echo "/etc/systemd/system/$1-boot.service"; }
boot_link() { echo "/etc/systemd/system/multi-user.target.wants/$1-boot.service"; }
remove_boot_unit() { rm -f -- "$(boot_unit "$1")" "$(boot_link "$1")"; }
