# shellcheck shell=sh
# xtables_restorer NAME: prints the path of the iptables-restore that K3s itself uses for a rule set. Changes nothing.
# Not the newest one: K3s could misread the rules of a newer program, and an older one can't find K3s' rules to delete them.

. ./programs.sh
. ./prefers-bundled.sh
k3s_prefers_bundled() (
. ../../model/facts/find-k3s.sh
  prefers_bundled
)
xtables_restorer() {
  if xtables_of_k3s "$1" restore >/dev/null && k3s_prefers_bundled; then xtables_of_k3s "$1" restore
  else xtables_of_host "$1" restore || xtables_of_k3s "$1" restore; fi
}
