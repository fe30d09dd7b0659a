# shellcheck shell=sh
# Starts QEMU without privileges, alone in a PID namespace, and in a root that has only this machine's programs, a few
# devices and the node's own files. Runs in a mount namespace of its own.
# After the arguments of own-process.sh: $1 folder of the node   $2 QEMU's user id; then the command.

. ../own-process.sh
dir=$1 user=$2
shift 2
jail=$dir/root
mount -t tmpfs -o mode=0755,nosuid tmpfs "$jail"
for folder in usr bin lib lib64; do
  [ -d "/$folder" ] || continue
  mkdir "$jail/$folder"
  mount --bind "/$folder" "$jail/$folder"
  mount -o remount,bind,ro,nosuid,nodev "$jail/$folder"
done
mkdir -p "$jail/dev/net" "$jail/vm"
mount --bind "$dir/vm" "$jail/vm"
# Copies, so that this machine's devices keep their owners.
for device in null urandom net/tun kvm; do
  [ -c "/dev/$device" ] || continue
  cp -R "/dev/$device" "$jail/dev/$device"
  chown "$user" "$jail/dev/$device"
  chmod 0600 "$jail/dev/$device"
done
exec unshare --pid --ipc --fork --kill-child --root="$jail" --wd=/ \
  setpriv --reuid="$user" --regid="$user" --clear-groups --bounding-set=-all --no-new-privs "$@"
