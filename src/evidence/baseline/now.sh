# shellcheck shell=bash
# now: sets `at` to the time in ms since 1970, without starting a program where bash can tell it.

. ../../cluster/host/clock.sh

now() {
  if [ -n "${EPOCHREALTIME:-}" ]; then at=${EPOCHREALTIME/[.,]/}; at=${at%???}; else at=$(now_ms); fi
}
