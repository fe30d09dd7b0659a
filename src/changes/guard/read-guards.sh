# shellcheck shell=sh
# Facts "guards": which runs have left a guard on the node, and whether Cilium's agent is kept from starting.
# Runs after facts/prelude.sh. Changes nothing.

guards_runs() {
  for folder in /var/lib/cni-migrate/*/guard; do
    [ ! -e "$folder/armed" ] || { folder=${folder%/guard}; printf '%s\n' "${folder##*/}"; }
  done
}
emit guards.runs guards_runs
emit guards.hold test -f /run/cilium
