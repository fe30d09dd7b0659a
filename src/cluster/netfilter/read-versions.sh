# shellcheck shell=sh
# Part of the facts "netfilter": which iptables K3s runs now, which after its next start, and which one reads for us.
# Runs after facts/prelude.sh, programs.sh and find-k3s.sh. Changes nothing.
# shellcheck disable=SC2154 # find-k3s.sh sets k3s_pid, path.sh sets bundled
# shellcheck disable=SC3013 # dash, bash and BusyBox all know -ef
# shellcheck disable=SC2030,SC2031 # the other PATH is meant for one lookup

. ./prefers-bundled.sh
# K3s overwrites its environment when it sets its process title, but its containerd has a copy. With --log, that is a
# grandchild. A process with another root is in a container, and has no say.
path_of_k3s() {
  pids=$k3s_pid
  for _ in itself children grandchildren; do
    for pid in $pids; do
      [ "/proc/$pid/root" -ef "/proc/$k3s_pid/root" ] || continue
      tr '\0' '\n' <"/proc/$pid/environ" | sed -n 's/^PATH=//p' | grep . && return
    done
    pids=$(for pid in $pids; do grep -lx "PPid:.$pid" /proc/[0-9]*/status; done | cut -d/ -f3)
  done 2>/dev/null
  false
}
# The version of the first iptables in the PATH $1.
iptables_in() {
  found=$(PATH=$1 && command -v iptables) || return
  # Until its first call, K3s' own is a script that chooses a backend for good.
  case $(readlink "$found") in *iptables-detect.sh) found=$found-nft ;; esac
  "$found" --version
}
running_iptables() { path=$(path_of_k3s) && iptables_in "$path"; }
next_iptables() {
  path=$(variable PATH | tail -n 1)
  if prefers_bundled; then iptables_in "$bundled/aux:${path:-$PATH}"; else iptables_in "${path:-$PATH}:$bundled/aux"; fi
}
[ "${k3s_pid:-0}" = 0 ] || emit netfilter.running running_iptables
emit netfilter.next next_iptables
if saver=$(xtables_saver ip-nft); then emit netfilter.reader "$saver" --version; fi
