# shellcheck shell=sh
# Gives the nodes' program the request that this script is named after. stdin: its JSON.

. ./find.sh
exec "$program" "$0"
