# shellcheck shell=sh
# Prints which program the node's keeper runs: its SHA-256, an empty line for one of 0.6.0 or earlier, or `none`. Changes nothing.

. ./places.sh
if [ -e "$folder/settings" ]; then line_of "$folder/running"; else echo none; fi
