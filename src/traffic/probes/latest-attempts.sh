# shellcheck shell=sh
# Counts the paths that a probe has tried in the last seconds, and those whose last attempt connected. Changes nothing.
# A node that refuses was reached, as in src/evidence/outages/outages.ts.
# $1: its folder.

[ -f "$1/results" ] || exit 0
tail -n 2000 "$1/results" | awk -F '\t' -v since="$(($(date +%s) - 10))" '
  $2 / 1000 >= since && $4 != "no-netns" && $4 != "other" { last[$1] = $4 }
  END { for (id in last) { tried++; connected += last[id] == "ok" || (last[id] == "refused" && id ~ />node:/) }
    print tried + 0, connected + 0 }'
