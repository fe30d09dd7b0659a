# shellcheck shell=sh
# Where the keeper's files are. node-program/internal/store says what each holds. Definitions only.
# shellcheck disable=SC2034 # the other scripts use them

. ../../access/program/places.sh
folder=/var/lib/cni-migrate/handover
live=/run/cni-migrate-handover
# Prints a file's first line, or nothing.
line_of() { first=; [ ! -f "$1" ] || read -r first < "$1"; echo "$first"; }
