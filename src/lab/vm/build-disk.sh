# shellcheck shell=sh
# Turns the files of a node into the disk and the initial RAM disk of a virtual machine. Runs as the first process of
# mount, network and PID namespaces of its own, so nothing of it stays.
# $1 folder of the common root   $2 folder of the node   $3 release of the kernel   $4 folder of its modules, or nothing
# $5 size of the disk   $6 initrd.sh; then for each archive of images: the program that unpacks it, and its path.

lower=$1 dir=$2 release=$3 modules=$4 size=$5 init=$6
shift 6
umask 022
root=$dir/root
inside() { chroot "$root" env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin "$@"; }

import_images() {
  mount -t proc proc "$root/proc"
  mount -t tmpfs tmpfs "$root/run"
  inside k3s ctr --version
  data=/var/lib/rancher/k3s
  socket=/run/k3s/containerd/containerd.sock
  printf 'version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri"]\n' > "$root/run/containerd.toml"
  chroot "$root" "$data/data/current/bin/containerd" --config /run/containerd.toml --log-level error \
    --root "$data/agent/containerd" --address "$socket" &
  containerd=$!
  until [ -S "$root$socket" ]; do
    kill -0 "$containerd"
    sleep 0.1
  done
  ctr() { inside k3s ctr --address "$socket" --namespace k8s.io images "$@"; }
  while [ $# -gt 0 ]; do
    # Pinned, and also known by its digest, as after K3s' own import.
    "$1" -dcf < "$2" | ctr import --label io.cri-containerd.pinned=pinned -
    shift 2
  done
  ctr list | awk 'NR > 1 && $1 !~ /@/ { name = $1; sub(/:[^:\/]*$/, "", name); print $1, name "@" $3 }' |
    while read -r tagged digested; do ctr tag --force "$tagged" "$digested"; done
  kill "$containerd"
  wait "$containerd" || :
  umount "$root/proc" "$root/run"
}

build_initrd() {
  initrd=$dir/scratch/initrd
  for folder in bin dev proc root run sys; do mkdir -p "$initrd/$folder"; done
  printf '%s\n' "$init" > "$initrd/init"
  chmod 0755 "$initrd/init"
  : > "$initrd/modules"
  if [ -n "$modules" ]; then
    # ext4 asks for crc32c only when it mounts.
    inside modprobe --set-version "$release" --show-depends --all virtio_pci virtio_blk virtio_net virtio_rng \
      crc32c_generic ext4 | awk '$1 == "insmod" && !seen[$2]++ { print $2 }' > "$initrd/modules"
  fi
  programs='/usr/bin/dash /usr/bin/mount /usr/bin/kmod /usr/sbin/switch_root'
  # shellcheck disable=SC2086 # they are several words
  { inside ldd $programs | grep -o '/[^ ]*\.so[^ ]*'; cat "$initrd/modules"; } | sort -u |
    inside tar --create --dereference --hard-dereference --files-from - | tar --extract --directory "$initrd"
  for program in $programs; do cp "$root$program" "$initrd/bin"; done
  ln -s dash "$initrd/bin/sh"
  ln -s kmod "$initrd/bin/insmod"
  (cd "$initrd" && find . | cpio --quiet --create --format=newc) > "$dir/vm/initrd"
}

# For SELinux. An emulated node would need many minutes for this, and another boot.
contexts=/etc/selinux/default/contexts/files/file_contexts
label_files() {
  mount -t proc -o ro proc "$root/proc"
  # It does not descend into other mounts.
  inside setfiles -m -F -e /proc "$contexts" / /var/lib/rancher ${modules:+"/usr/lib/modules/$release"}
  umount "$root/proc"
}

mount -t overlay overlay -o "lowerdir=$lower,upperdir=$dir/upper,workdir=$dir/work" "$root"
mount --bind "$dir/rancher" "$root/var/lib/rancher"
mkdir -p "$dir/scratch/upper" "$dir/scratch/work" "$dir/scratch/modules"
if [ -n "$modules" ]; then
  # What depmod writes must not reach the person's folder. A comma in its path would end the option.
  mkdir -p "$root/usr/lib/modules/$release"
  mount --bind "$modules" "$dir/scratch/modules"
  mount -t overlay overlay -o "lowerdir=$dir/scratch/modules,upperdir=$dir/scratch/upper,workdir=$dir/scratch/work" \
    "$root/usr/lib/modules/$release"
  [ -e "$modules/modules.dep.bin" ] || inside depmod "$release"
fi
# Without udev the first waits for its device. The others load drivers and start consoles that no node needs.
for unit in serial-getty@ modprobe@ getty-static; do ln -sf /dev/null "$root/etc/systemd/system/$unit.service"; done
[ $# -eq 0 ] || import_images "$@"
build_initrd
[ ! -e "$root$contexts" ] || label_files
# Linux before 5.15 can't write to a file system with orphan_file, which newer versions of mke2fs make.
mke2fs -q -t ext4 -O none,has_journal,extent,huge_file,flex_bg,uninit_bg,dir_nlink,extra_isize,sparse_super,large_file,filetype,dir_index,ext_attr \
  -E lazy_itable_init=1,lazy_journal_init=1 -d "$root" "$dir/vm/disk" "$size"
