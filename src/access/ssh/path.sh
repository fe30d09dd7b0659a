# shellcheck shell=sh
# Where programs are looked for on a node: by every command (sudo.ts), and by scripts that systemd starts. Changes nothing.
# sshd, sudo and systemd may leave out the folders of iptables and k3s. What the host lacks is taken from K3s, which
# brings ipset, conntrack, iptables, nft, ip, nsenter and coreutils. They come first where the host has only BusyBox's
# ip, which prints no JSON. The `k3s` among them can't run `k3s crictl`, so the folder of the installed one goes before it.
# One command a line: sudo.ts joins them.
# shellcheck disable=SC3013 # dash, bash and BusyBox all know -ef

bundled=/var/lib/rancher/k3s/data/current/bin
PATH=$PATH:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/opt/bin:$bundled:$bundled/aux
if [ "$(command -v ip)" -ef /bin/busybox ]; then PATH=$bundled:$PATH; fi
if [ "$(command -v k3s)" = "$bundled/k3s" ]; then PATH=$(systemctl show -p ExecStart "k3s*.service" 2>/dev/null | sed -n "s|^ExecStart={ path=/|/|; s|/k3s ; argv.*|:|p" | head -n 1)$PATH; fi
export LC_ALL=C PATH
