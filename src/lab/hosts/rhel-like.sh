# shellcheck shell=sh
# Gives a root file system the habits of RHEL. Runs inside it.

systemctl --quiet disable firewalld.service
# Its default zone has SSH, and rejects the rest. This is what docs.k3s.io/installation/requirements asks for.
firewall-offline-cmd --add-port=6443/tcp --add-port=2379-2380/tcp --add-port=10250/tcp --add-port=8472/udp \
  --add-port=51820-51821/udp
firewall-offline-cmd --zone=trusted --add-source=10.42.0.0/16 --add-source=10.43.0.0/16 --add-source=fd00:42::/56 \
  --add-source=fd00:43::/112
# As RHEL 9's 50-redhat.conf. udev applies it to each new interface, and a restart of systemd-sysctl to all.
cat > /usr/lib/sysctl.d/50-redhat.conf <<END
net.ipv4.conf.default.rp_filter = 1
net.ipv4.conf.*.rp_filter = 1
-net.ipv4.conf.all.rp_filter
END
# eth0 has its address before systemd starts. NetworkManager would leave such an interface to others.
cat > /etc/NetworkManager/conf.d/lab.conf <<END
[device-lab]
match-device=interface-name:eth0
keep-configuration=no
END
# RHEL has tc in a package of its own. Only the lab still finds it.
mkdir -p /usr/lib/migrate-lab/hidden
mv /usr/sbin/tc /usr/lib/migrate-lab/hidden/
