# shellcheck shell=sh
# Removes what flannel's plugins keep about containers that are gone: results, delegates' configurations and leases.
# Arguments: ids of these containers. Safe to run twice.

set -u
cd /var/lib/cni || exit 0
for id in "$@"; do rm -f -- results/cbr0-"$id"-* flannel/"$id"; done
for lease in networks/cbr0/*; do
  [ -f "$lease" ] || continue
  IFS= read -r held <"$lease" || :
  held=$(printf %s "$held" | tr -d '\r')
  for id in "$@"; do [ "$id" != "$held" ] || rm -f -- "$lease"; done
done
