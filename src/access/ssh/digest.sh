# shellcheck shell=sh
# digest PATH: prints the sha256 of a file, or `absent`. Exit code 90: it is not a regular file.

digest() { if [ -e "$1" ]; then [ -f "$1" ] || exit 90; sha256sum < "$1" | cut -d' ' -f1; else echo absent; fi; }
