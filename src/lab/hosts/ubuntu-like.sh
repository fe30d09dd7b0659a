# shellcheck shell=sh
# Gives a root file system the habits of Ubuntu. Runs inside it.

systemctl --quiet enable systemd-networkd.service ufw.service
# ufw denies the rest. These are SSH, and what docs.k3s.io/installation/requirements asks for.
for ports in 22/tcp 6443/tcp 2379:2380/tcp 10250/tcp 8472/udp 51820:51821/udp; do ufw allow "$ports"; done
for range in 10.42.0.0/16 10.43.0.0/16 fd00:42::/56 fd00:43::/112; do ufw allow from "$range" to any; done
# Ubuntu's procps has this file.
printf 'net.ipv4.conf.%s.rp_filter = 2\n' default all > /etc/sysctl.d/10-network-security.conf
