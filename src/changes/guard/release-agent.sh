# shellcheck shell=sh
# Lets Cilium's agent start again after hold-agent.sh, now and at every later boot. Changes the node. Safe to run twice.
# A guard that has fired holds the agent again at each boot, also when its run was abandoned. Only its boot unit is removed:
# its folder still says what it did. The guard that is armed now keeps its boot unit.

. ./boot-unit.sh
. ../../cluster/cilium/sysctl-file.sh
for guard in /var/lib/cni-migrate/*/guard; do
  [ "$(readlink "$guard/decided")" = fired ] || continue
  run=${guard%/guard}
  remove_boot_unit "cni-migrate-${run##*/}-guard"
done
[ ! -e "$held_sysctl_file" ] || mv "$held_sysctl_file" "$sysctl_file"
[ -f /run/cilium ] || exit 0
rm -f /run/cilium
[ ! -d /run/cilium.held-by-cni-migrate ] || mv -T /run/cilium.held-by-cni-migrate /run/cilium
