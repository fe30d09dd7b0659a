# shellcheck shell=sh
# Keeps a container's udev to its own interfaces: it can write to /sys, where the other devices are this machine's.
# Runs inside the root file system.

for rules in /usr/lib/udev/rules.d/*.rules; do
  case ${rules##*/} in
    75-net-description.rules | 80-net-setup-link.rules | 8[45]-nm-*.rules) ;;
    99-systemd.rules) grep 'SUBSYSTEM=="net"' "$rules" > /etc/udev/rules.d/99-systemd.rules ;;
    *) ln -s /dev/null "/etc/udev/rules.d/${rules##*/}" ;;
  esac
done
mkdir /etc/systemd/system/systemd-udev-trigger.service.d
cat > /etc/systemd/system/systemd-udev-trigger.service.d/lab.conf <<END
[Service]
ExecStart=
ExecStart=udevadm trigger --action=add --subsystem-match=net
END
