# shellcheck shell=sh
# Gives the sysctls that Cilium has changed their former values. Changes the node. Safe to run twice.
# Each argument is `NAME VALUE`. Fails if the kernel refuses one, after it has tried all.

. ../host/sysctls.sh
! restore_sysctls "$@" | grep '^failed: ' >&2
