# shellcheck shell=sh
# Where the nodes' program is. node-program/internal/service says who has which of its names. Definitions only.

programs=/var/lib/rancher/k3s/data/cni-migrate
# drop_program USER: removes that one's name. The program goes with its last.
drop_program() { rm -f -- "$programs"/*."$1"; rmdir -p -- "$programs" 2>/dev/null || :; }
