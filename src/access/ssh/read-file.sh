# shellcheck shell=sh
# Prints a file: `MODE UID GID SIZE`, then its content in base64; or `absent`. Changes nothing.
# $1: the path. Links are followed. Exit code 90: it is not a regular file.

[ -e "$1" ] || [ -L "$1" ] || { echo absent; exit 0; }
[ -f "$1" ] || exit 90
stat -L -c '%a %u %g %s' -- "$1" && base64 < "$1"
