# shellcheck shell=sh
# Runs on the operator's machine, in a process group of its own. Runs its arguments until migrate closes descriptor 3, as it also does
# when it is killed. Then it ends the group and removes the folder $0.

(trap '' TERM; read -r _ <&3; kill 0; rm -rf -- "$0") </dev/null >/dev/null 2>&1 &
exec "$@" 3<&-
