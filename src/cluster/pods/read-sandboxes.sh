# shellcheck shell=sh
# Facts "sandboxes": all pod sandboxes of the node, and the network namespace of each that `known` does not name.
# Runs after facts/prelude.sh. Changes nothing.
# crictl is dear: each start, and each sandbox that it inspects.
# shellcheck disable=SC2154 # prelude.sh sets known, find-k3s.sh k3s_pid

# containerd ends with K3s.
sandboxes_said=$([ "$k3s_pid" != 0 ] && crictl_in 20 pods -o json 2>/dev/null)
sandboxes_code=$?
list_sandboxes() { printf '%s' "$sandboxes_said"; return $sandboxes_code; }
# By the depth: the pods' annotations may be named id too. `none`: the list was understood, and all of it is known.
unknown_sandboxes() {
  list_sandboxes | awk -F '"' -v known="$known" '
    /^      "id": +"[0-9a-f]+",?$/ { id = $4 }
    /^      "state": +"/ && id != "" {
      if (index(known, "," substr(id, 1, 12) ($4 == "SANDBOX_READY" ? "+" : "-"))) skipped++
      else { print id; printed++ }
      id = ""
    }
    END { if (skipped && !printed) print "none" }'
}
inspect_sandboxes() {
  [ $sandboxes_code = 0 ] || return 1
  ids=$(unknown_sandboxes)
  [ "$ids" != none ] || return 0
  [ -n "$ids" ] || ids=$(crictl_in 20 pods -q 2>/dev/null) || return 1
  # If one is gone by now, the whole command fails: then ask for those that are left.
  # shellcheck disable=SC2086 # $ids are several
  until [ -z "$ids" ] || crictl_in 30 inspectp -o json $ids; do
    left=$(crictl_in 20 pods -q 2>/dev/null) || return 1
    left=$(printf '%s\n' "$ids" | grep -xF -e "$left")
    if [ "$left" = "$ids" ]; then
      # None is gone, so containerd can't describe one of them.
      for id in $ids; do crictl_in 10 inspectp -o json "$id"; done
      break
    fi
    ids=$left
  done
  return 0
}
emit sandboxes.list list_sandboxes
emit sandboxes.inspect inspect_sandboxes
