# shellcheck shell=sh
# Prepares the practice nodes' common root file system. Runs inside it, after debootstrap.
# What belongs to one node alone (keys, machine-id, names) is removed.

# A K3s node has neither etcd nor etcdctl on its PATH, and the distribution's etcd does not run.
mkdir -p /usr/lib/migrate-lab/etcd /usr/lib/migrate-lab/bin /usr/lib/migrate-lab/app /usr/lib/migrate-lab/node_modules
mv /usr/bin/etcd /usr/bin/etcdctl /usr/lib/migrate-lab/etcd/
# Nor need it have these: K3s brings a ping, and Cilium's image a bpftool. A kit finds them here.
mv /usr/sbin/bpftool /usr/bin/ping /usr/lib/migrate-lab/bin/
rm -f /usr/bin/ping4 /usr/bin/ping6
update-rc.d etcd remove
rm -f /etc/init.d/etcd /lib/systemd/system/etcd*.service /etc/systemd/system/multi-user.target.wants/etcd* /etc/systemd/system/etcd*.service
rm -rf /etc/default/etcd /var/lib/etcd
mkdir -p /var/lib/migrate-lab/faults /var/lib/rancher
# Users to practise sudo: without and with a password. Debian has a group called operator.
useradd --no-user-group --create-home --uid 1000 --shell /bin/bash operator
useradd --no-user-group --create-home --uid 1001 --shell /bin/bash --groups sudo operatorpw
echo 'operator ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/operator
chmod 0440 /etc/sudoers.d/operator
# Nothing may upgrade, trim or scan these nodes by itself, or wait for a console.
systemctl --quiet mask apt-daily.timer apt-daily-upgrade.timer e2scrub_all.timer e2scrub_reap.service fstrim.timer \
  dpkg-db-backup.timer console-getty.service getty@tty1.service systemd-networkd-wait-online.service
rm -f /etc/ssh/ssh_host_* /etc/hostname /etc/machine-id /var/lib/dbus/machine-id /etc/resolv.conf
apt-get clean
rm -rf /var/lib/apt/lists/* /var/log/*.log /var/log/apt /var/log/journal/*
