#!/bin/sh
# First program of a virtual machine, in its initial RAM disk. $lab_address and $lab_gateway come from the kernel's
# command line. No udev runs yet, so the drivers are loaded here.
set -eu
echo 'migrate-lab: the kernel runs'
mount --no-mtab -t devtmpfs devtmpfs /dev
while read -r module; do insmod "$module"; done < /modules
mount --no-mtab -t ext4 -o noinit_itable /dev/vda /root
exec switch_root /root /bin/sh -euc "ip address add ${lab_address:?} dev eth0
  ip link set eth0 up
  ip route add default via ${lab_gateway:?}
  ${lab_address6:+ip address add $lab_address6 dev eth0 nodad; ip route add default via ${lab_gateway6:?}}
  exec /lib/systemd/systemd"
