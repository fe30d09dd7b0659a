# shellcheck shell=sh
# Becomes the knocker of knock.sh. Prints nothing if there is none.

. ./knock.sh
[ -z "$knocker" ] || knock 2>/dev/null
