# shellcheck shell=sh
# Saves the node's network in the current folder, the guard's own. Changes nothing else.
# $1: `agent` if the guard must keep Cilium's agent from starting, else `-`. Then the tables to restore, such as
# `ip-nft filter`.

. ./section.sh
. ../../cluster/cilium/sysctl-file.sh
. ../../cluster/host/sysctls.sh
. ../../cluster/netfilter/programs.sh
. ../../cluster/netfilter/whole-rules.sh
set -eu
if [ "$1" = agent ]; then
  : > holds-agent
  printf '%s\n' "$(cat ./hold-agent.sh)" > at-boot
  list_sysctls > sysctls
  [ ! -e "$sysctl_file" ] || : > had-sysctl-file
fi
shift
for table do printf '%s\n' "$table"; done > tables
./program guard-save
for name in ip-nft ip-legacy ip6-nft ip6-legacy; do
  case " $* " in *" $name "*) ;; *) [ -e holds-agent ] || continue ;; esac
  program=$(xtables_saver "$name" 2>/dev/null) || continue
  whole_rules "$program" > "saved-$name" || rm -f "saved-$name"
done
# A move in place makes cilium_host before any agent runs.
if grep -q '^ *cilium_host:' /proc/net/dev && grep -qs '^:CILIUM_' saved-*; then : > had-cilium; fi
# A torn read may also lack rules, and nothing in it shows that. What is restored must have been read twice alike.
while read -r name table; do
  grep -qxF "*$table" "saved-$name"
  last=$(section "saved-$name" "$table") reads=1
  while :; do
    whole_rules "$(xtables_saver "$name")" > now
    section now "$table" > "table-$name-$table"
    now=$(cat "table-$name-$table")
    [ "$now" != "$last" ] || break
    last=$now reads=$((reads + 1))
    [ "$reads" -lt 20 ] || { echo "the table $table of $name keeps changing: no two of 20 reads in a row were alike" >&2; exit 1; }
  done
done < tables
[ ! -s tables ] || "$(ipset_program)" save > ipsets
