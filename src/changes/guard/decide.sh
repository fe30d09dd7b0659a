# shellcheck shell=sh
# Functions only.

# call_off FOLDER UNIT: ends a guard's timer and its watch. Fails if the guard has fired. A full disk takes no link, and must not
# keep a guard armed.
call_off() {
  ln -s disarmed "$1/decided" 2>/dev/null || [ "$(readlink "$1/decided")" != fired ] || return 1
  systemctl stop "$2.timer" "$2.service" 2>/dev/null || :
}
