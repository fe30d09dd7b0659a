# shellcheck shell=sh
# Runs a command with the node's copy of the program, if its SHA-256 is `sum`. Otherwise ends with 97. Changes the node.
# shellcheck disable=SC2154 # program.ts sets sum

folder=/var/lib/cni-migrate/handover
[ -f "$folder/running" ] && read -r running _ < "$folder/running" && [ "$running" = "$sum" ] || exit 97
# shellcheck disable=SC1091 # it is node/main.sh
. "$folder/program"
