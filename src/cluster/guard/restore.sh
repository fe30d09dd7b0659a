# shellcheck shell=sh
# Restores the node's network from what save.sh left in the current folder. Changes the node.
# Restored: the node's own links, addresses, routes, rules and sysctls. Removed: what Cilium has added since, except pods' links.
# Anything else stays as it is.
# Prints `done: WHAT` and `failed: WHAT`, one a line.

. ./list-network.sh
. ../cilium/find-agent.sh
. ../cilium/sysctl-file.sh
. ../host/sysctls.sh
. ../netfilter/restorer.sh
. ../netfilter/whole-rules.sh
set -u
try() {
  what=$1
  shift
  if timeout 20 "$@" >/dev/null; then echo "done: $what"; else echo "failed: $what"; fi
}
# Copies the lines of stdin that a file lacks. BusyBox's `grep -vf` prints nothing if the file is empty.
not_in() { awk -v file="$1" 'BEGIN { while ((getline line < file) > 0) known[line] = 1 } !($0 in known)'; }
if [ -e holds-agent ]; then
  sh ./at-boot
  find_agents | while read -r _ pid; do kill -s KILL "$pid" && echo "done: end Cilium's agent"; done
  # The file is kept: an agent that may start again does so without the init container that wrote it.
  [ -e had-sysctl-file ] || [ ! -e "$sysctl_file" ] || try "set $sysctl_file aside" mv "$sysctl_file" "$held_sysctl_file"
  set --
  while IFS= read -r saved; do set -- "$@" "$saved"; done < sysctls
  restore_sysctls "$@"
fi

# The node's own links and addresses.
list_up > up.now
not_in up.now < ./up | while read -r link; do
  is_there "$link" && try "set $link up" ip link set dev "$link" up
done
list_addresses > addresses.now
not_in addresses.now < addresses | while read -r link words; do
  # shellcheck disable=SC2086 # $words are several
  try "give $link its address" ip address add $words dev "$link"
done

# Cilium's links, filters, programs and rules that are new. Where Cilium carried pods before, its links stay.
# A pod's link always stays, with what is attached to it. No node is reached through it; a pod that loses it has no
# network until the pod is recreated; and an agent that starts again recognises it.
if [ -e holds-agent ]; then
  # A move in place makes cilium_host before any agent runs.
  if ! grep -qx cilium_host links || ! grep -qs '^:CILIUM_' saved-*; then
    for link in $(list_links | not_in links); do
      if is_ciliums "$link" && ! is_pods "$link" && is_there "$link"; then try "delete $link" ip link delete dev "$link"; fi
    done
    for name in ip-nft ip-legacy ip6-nft ip6-legacy; do
      [ -e "saved-$name" ] || continue
      whole_rules "$(xtables_saver "$name")" > now || { echo "failed: read the rules of $name"; continue; }
      # Chains of Cilium and the jumps to them, as lines that delete them.
      awk '
        function flush_table(   i) {
          if (chains > 0) {
            print table
            for (i = 1; i <= chains; i++) print ":" chain[i] " - [0:0]"
            for (i = 1; i <= jumps; i++) print jump[i]
            for (i = 1; i <= chains; i++) print "-X " chain[i]
            print "COMMIT"
          }
          chains = 0; jumps = 0
        }
        /^\*/ { table = $1 }
        /^:(OLD_)?CILIUM_/ { chain[++chains] = substr($1, 2) }
        /^-A / && $2 !~ /^(OLD_)?CILIUM_/ && / -[jg] (OLD_)?CILIUM_/ { line = $0; sub(/^-A/, "-D", line); jump[++jumps] = line }
        /^COMMIT/ { flush_table() }
      ' now > chains.now
      [ ! -s chains.now ] || try "remove Cilium's chains from $name" "$(xtables_restorer "$name")" -w 10 --noflush chains.now
    done
  fi
  list_filters | not_in filters | while read -r link direction protocol priority handle; do
    is_pods "$link" && continue
    is_ciliums "$link" && grep -qx "$link" links && continue
    try "remove Cilium's filter from $link $direction" \
      tc filter delete dev "$link" "$direction" protocol "$protocol" pref "$priority" handle "$handle" bpf
  done
  list_xdp | not_in xdp | while read -r link; do
    is_ciliums "$link" || try "take the XDP program off $link" ip link set dev "$link" xdp off
  done
  list_pins | not_in pins | while read -r pin; do
    device=${pin#/sys/fs/bpf/cilium/devices/}
    device=${device%/links}
    is_pods "$device" && continue
    is_ciliums "$device" && grep -qx "$device" links && continue
    try "detach the program at $pin" rm -rf -- "$pin"
  done
  for family in -4 -6; do
    if ! list_rules "$family" | grep -q '^0:.*lookup local' && grep -q '^0:.*lookup local' "rules$family"; then
      try "put the rule for local addresses first again ($family)" ip "$family" rule add from all lookup local priority 0
    fi
    list_rules "$family" | not_in "rules$family" |
      ciliums_rules | while read -r priority selector; do
        # shellcheck disable=SC2086 # $selector is several words
        try "remove the rule $priority ($family)" ip "$family" rule delete priority "$priority" $selector
      done
  done
fi

# Tables that the step removed rules from: restored as they were, with the ipsets that their rules name.
while read -r name table; do
  "$(xtables_saver "$name")" > now
  section now "$table" > section.now
  [ "$(cat section.now)" != "$(cat "table-$name-$table")" ] || continue
  ipset=$(ipset_program)
  "$ipset" list -n > sets.now
  awk 'FILENAME == "sets.now" { there[$1] = 1; next } !($2 in there)' sets.now ipsets > sets.missing
  [ ! -s sets.missing ] || try "make $(grep -c '^create ' sets.missing) ipsets" "$ipset" restore -exist -file sets.missing
  try "put the table $table of $name back" "$(xtables_restorer "$name")" -w 10 "table-$name-$table"
done < tables

# Routes last: they need their links up.
for family in -4 -6; do
  list_routes "$family" > routes.now
  not_in routes.now < "routes$family" | while read -r route; do
    # The kernel or a daemon may have restored the route by now.
    # shellcheck disable=SC2086 # $route is several words
    ip -o "$family" route show table all | grep -qF -- "$route" || try "put back the route $route" ip "$family" route replace $route
  done
done
