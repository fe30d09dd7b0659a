# shellcheck shell=sh
# xtables_restorer NAME: prints the path of the iptables-restore that K3s itself uses for a rule set. Changes nothing.
# Not the newest one: K3s could misread the rules of a newer program, and an older one can't find K3s' rules to delete them.

. ./programs.sh
# As for K3s, the configuration files count first, in their order, and the command line last.
prefers_bundled() (
. ../facts/find-k3s.sh
  {
    for file in "$k3s_config" "$k3s_config.d"/*.[yY][mM][lL] "$k3s_config.d"/*.[yY][aA][mM][lL]; do echo "$file"; done | sort |
      while read -r file; do
        awk '{ gsub(/["\047\r]/, "") } $1 == "prefer-bundled-bin:" { print $2 }' "$file" 2>/dev/null
      done
    printf '%s\n' "$k3s_exec" | tr ' ' '\n' | sed -nE 's/^--prefer-bundled-bin$/true/p; s/^--prefer-bundled-bin=//p'
  } | tail -n 1 | grep -qixE '1|t|true|y|yes|on'
)
xtables_restorer() {
  if xtables_of_k3s "$1" restore >/dev/null && prefers_bundled; then xtables_of_k3s "$1" restore
  else xtables_of_host "$1" restore || xtables_of_k3s "$1" restore; fi
}
