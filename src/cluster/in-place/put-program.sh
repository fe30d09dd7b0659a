# shellcheck shell=sh
# Saves the program of the handover, which comes on stdin. Changes the node.

set -eu
umask 077
. ./node/state.sh
mkdir -p "$folder"
trap 'rm -f "$folder/program.$$"' EXIT
cat > "$folder/program.$$"
# A lost connection ends the input early.
[ "$(tail -n 1 "$folder/program.$$")" = 'esac' ]
sync -d -- "$folder/program.$$"
mv "$folder/program.$$" "$folder/program"
