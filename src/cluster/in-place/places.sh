# shellcheck shell=sh
# Where the nodes' program and its files are. node-program/internal/store says what each file holds. Definitions only.
# shellcheck disable=SC2034 # the other scripts use them

programs=/var/lib/rancher/k3s/data/cni-migrate
folder=/var/lib/cni-migrate/handover
live=/run/cni-migrate-handover
# Prints a file's first line, or nothing.
line_of() { first=; [ ! -f "$1" ] || read -r first < "$1"; echo "$first"; }
