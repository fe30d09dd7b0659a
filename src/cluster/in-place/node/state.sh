# shellcheck shell=sh
# Where a node keeps the state of its handover. Definitions only.
#   $folder/settings   one line: router address, the node's pod range, MTU of pods, the cluster's pod range
#   $folder/decision   what the cluster's ConfigMap said last: flannel or cilium
#   $folder/committed  exists once flannel may be gone: the node stays on Cilium
#   $folder/running    the SHA-256 of the program that the keeper and the CNI plugin run
#   $folder/tried      what ../try-release.sh found
#   $live/proposal     a network, and the uptime until which it overrules the decision. Second line: see `hold` in switch.sh
#   $live/ahead        how many ms before a switch the node must begin
#   $live/network      the network that carries the pods now
# shellcheck disable=SC2034 # the other files use them

folder=/var/lib/cni-migrate/handover
live=/run/cni-migrate-handover
unit=cni-migrate-handover.service
conflist=/var/lib/rancher/k3s/agent/etc/cni/net.d/00-cni-migrate.conflist
# Prints a file's first line, or nothing.
line_of() { first=; [ ! -f "$1" ] || read -r first < "$1"; echo "$first"; }
# Sets now_ms. Uptime, because a wall clock can be set.
read_uptime() { read -r seconds _ < /proc/uptime; now_ms=$((${seconds%.*} * 1000 + (1${seconds#*.} - 100) * 10)); }
# hold_sysctl NAME KEY VALUE: until the next boot. systemd-sysctl runs again when Cilium is installed, and for every new interface.
held_sysctl() { echo "/run/sysctl.d/99-zzz-cni-migrate-$1.conf"; }
hold_sysctl() { (umask 022; mkdir -p /run/sysctl.d) && echo "-$2 = $3" > "$(held_sysctl "$1")" && echo "$3" > "/proc/sys/$2"; }
# Prints the interfaces that match a pattern below /sys/class/net.
interfaces() { for path in /sys/class/net/$1; do [ ! -e "$path" ] || echo "${path##*/}"; done; }
