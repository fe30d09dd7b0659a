# shellcheck shell=sh
# Starts a practice node on this machine, in a mount namespace of its own. So this machine's mount table never shows a
# node, and nothing stays mounted when the process ends, however it ends.
# After the arguments of own-process.sh: $1 folder of the common root   $2 folder of the node; then the command.

. ./own-process.sh
lower=$1 dir=$2
shift 2
# systemd-nspawn leaves files there when it is killed.
mkdir -p /run/systemd/nspawn
mount -t tmpfs -o mode=0755 tmpfs /run/systemd/nspawn
mount -t overlay overlay -o "lowerdir=$lower,upperdir=$dir/upper,workdir=$dir/work" "$dir/root"
exec "$@"
