# shellcheck shell=bash
# Prints what containers logged about the xtables lock. Each line begins with its time. Changes nothing.
# $1: seconds since 1970. Older logs are not read.

[ -d /var/log/pods ] || exit 0
find /var/log/pods -name '*.log' -newermt "@$1" -print0 | head -z -n 200 |
  while IFS= read -r -d '' log; do tail -c 262144 "$log" | grep -i 'xtables lock' | tail -n 100; done | cut -c 1-400
exit 0
