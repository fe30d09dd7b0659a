# shellcheck shell=sh
# Prints the size and the sha256 of a file, a line each. Changes nothing.
# $1: the path. Exit code 90: it is not a regular file.

[ -f "$1" ] || exit 90
stat -L -c %s -- "$1" && sha256sum < "$1"
