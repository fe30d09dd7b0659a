# shellcheck shell=sh
# Restores the node's network from what save.sh left in the current folder. Changes the node.
# Restored: the node's own links, addresses, routes, rules and sysctls. Removed: what Cilium has added since, except pods' links.
# Anything else stays as it is.
# Prints `done: WHAT` and `failed: WHAT`, one a line.

. ./section.sh
. ../../cluster/cilium/find-agent.sh
. ../../cluster/cilium/sysctl-file.sh
. ../../cluster/netfilter/restorer.sh
. ../../cluster/netfilter/whole-rules.sh
set -u
try() {
  what=$1
  shift
  if timeout 20 "$@" >/dev/null; then echo "done: $what"; else echo "failed: $what"; fi
}
if [ -e holds-agent ]; then
  sh ./at-boot
  find_agents | while read -r _ pid; do kill -s KILL "$pid" && echo "done: end Cilium's agent"; done
  # The file is kept: an agent that may start again does so without the init container that wrote it.
  [ -e had-sysctl-file ] || [ ! -e "$sysctl_file" ] || try "set $sysctl_file aside" mv "$sysctl_file" "$held_sysctl_file"
fi

timeout 60 ./program guard-restore || echo 'failed: restore sysctls, links, addresses, routes and rules'

# Where Cilium carried pods before, its chains stay.
if [ -e holds-agent ] && [ ! -e had-cilium ]; then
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
