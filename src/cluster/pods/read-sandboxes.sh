# shellcheck shell=sh
# Facts "sandboxes": all pod sandboxes of the node, and the network namespace of each.
# Runs after facts/prelude.sh. Changes nothing.

sandboxes_said=$(timeout 20 k3s crictl pods -o json 2>/dev/null)
sandboxes_code=$?
list_sandboxes() { printf '%s' "$sandboxes_said"; return $sandboxes_code; }
inspect_sandboxes() {
  [ $sandboxes_code = 0 ] || return 1
  # Each start of crictl takes a tenth of a second or more. By the depth: the pods' annotations may be named id too.
  ids=$(list_sandboxes | sed -nE 's/^ {6}"id": +"([0-9a-f]+)",?$/\1/p')
  [ -n "$ids" ] || ids=$(timeout 20 k3s crictl pods -q 2>/dev/null)
  [ -n "$ids" ] || return 0
  # If one is gone by now, the whole command fails: then ask one by one.
  # shellcheck disable=SC2086 # $ids are several
  timeout 30 k3s crictl inspectp -o json $ids || for id in $ids; do timeout 10 k3s crictl inspectp -o json "$id"; done
  return 0
}
emit sandboxes.list list_sandboxes
emit sandboxes.inspect inspect_sandboxes
