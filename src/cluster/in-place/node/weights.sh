# shellcheck shell=sh
# Gives K3s more of busy cores while Cilium compiles its programs (docs/facts/handover.md#k3s-goes-first). Functions only.
# The kernel's files are written, because `systemctl set-property` would leave a drop-in at K3s' unit.
# shellcheck disable=SC2154 # state.sh sets the variables

# With cgroup v2 and v1. A weight counts among siblings, and the pods are a sibling of the slice.
put_k3s_first() {
  for weight in /sys/fs/cgroup/system.slice/k3s*.service/cpu.weight /sys/fs/cgroup/cpu/system.slice/k3s*.service/cpu.shares; do
    [ ! -e "$weight" ] || { raise_weight "$weight"; raise_weight "${weight%/*/*}/${weight##*/}"; }
  done
}

# Where the kernel refuses, the move goes on without.
raise_weight() {
  grep -qsF "$1 " "$live/weights" ||
    { read -r own < "$1" && echo "$1 $own $((4 * own))" >> "$live/weights" && echo $((4 * own)) > "$1"; } 2>/dev/null || :
}

# A weight that someone has set meanwhile stays.
restore_weights() {
  [ -e "$live/weights" ] || return 0
  while read -r weight own raised; do
    [ "$(line_of "$weight")" != "$raised" ] || echo "$own" > "$weight"
  done < "$live/weights"
  rm -f "$live/weights"
}
