# shellcheck shell=sh
# Facts "upkeep": what else on the machine restarts, reloads or changes its network by itself.
# Runs after facts/prelude.sh. Changes nothing.

upkeep_networkd() {
  if has systemd-analyze; then systemd-analyze cat-config systemd/networkd.conf
  else cat /usr/lib/systemd/networkd.conf /etc/systemd/networkd.conf /etc/systemd/networkd.conf.d/*.conf; fi | grep ManageForeign
}
# Units that upgrade by themselves, those that balance or move addresses, and those that write configurations.
emit upkeep.units unit_states apt-daily-upgrade.timer dnf-automatic.timer dnf-automatic-install.timer \
  dnf5-automatic.timer transactional-update.timer rpm-ostreed-automatic.timer update-engine.service zincati.service \
  locksmithd.service nixos-upgrade.timer haproxy.service keepalived.service rancher-system-agent.service \
  puppet.service chef-client.service chef-client.timer salt-minion.service
! has apt-config || emit upkeep.apt apt-config dump APT::Periodic::Unattended-Upgrade
emit upkeep.networkd upkeep_networkd
# Units, jobs and scripts with a line that matches, but for K3s' own scripts, which delete flannel's interfaces.
upkeep_naming() {
  find -L /etc/systemd/system /etc/network /etc/rc.local /etc/crontab /etc/cron.* /var/spool/cron /usr/local/bin /usr/local/sbin \
    \( -name '*.wants' -o -name '*.requires' -o -name 'k3s-killall.sh' -o -name 'k3s*-uninstall.sh' -o -name 'cni-migrate*' \) -prune \
    -o -type f -size -128 -exec grep -lsE "^[^#]*$1" {} + 2>/dev/null
}
# Units and scripts also have K3s' flags, so there only the name of an interface counts.
upkeep_tuning() {
  grep -rlsF flannel /etc/udev/rules.d /etc/systemd/network /etc/networkd-dispatcher /etc/NetworkManager/dispatcher.d
  upkeep_naming 'flannel(\.[0-9]|-v6\.|-wg)'
}
# A file that names an interface of Cilium too has been adapted.
upkeep_unadapted() { "$@" | while read -r file; do grep -qs cilium_ "$file" || echo "$file"; done; }
# ethtool -K, or a key of systemd.link(5) such as TransmitChecksumOffload.
# ethtool counts if its interface is flannel's, or comes from a variable, from udev or from xargs.
upkeep_offloads() {
  upkeep_unadapted upkeep_tuning | while read -r file; do
    grep -lsE '^[^#]*(ethtool.* (-K|--offload|--features) +[^ ]*(flannel|[%{$\\])|Offload *=)' "$file"
  done
}
emit upkeep.offloads upkeep_offloads
emit upkeep.killing upkeep_unadapted upkeep_naming 'k3s-(killall|uninstall|agent-uninstall)\.sh'
# Programs that configure every interface that their lists do not spare.
upkeep_lists() {
  [ -r "$2" ] && systemctl is-active "$1" >/dev/null &&
    grep -E '^[[:space:]]*(NetworkInterfaceBlacklist|denyinterfaces|allowinterfaces)' "$2"
}
emit upkeep.connman upkeep_lists connman.service /etc/connman/main.conf
emit upkeep.dhcpcd upkeep_lists dhcpcd.service /etc/dhcpcd.conf
# Behind the stub of systemd-resolved stand the servers of its own file.
upkeep_resolvers() {
  set -- /etc/resolv.conf
  ! grep -qs '^nameserver 127\.0\.0\.53' "$1" || set -- /run/systemd/resolve/resolv.conf
  awk '$1 == "nameserver" && ++n <= 20 { print $2 }' "$1"
}
upkeep_hosts() { awk '{ sub(/#.*/, ""); for (i = 2; i <= NF; i++) { print $i; if (++n > 200) exit } }' /etc/hosts; }
emit upkeep.resolvers upkeep_resolvers
emit upkeep.hosts upkeep_hosts
