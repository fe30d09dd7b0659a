# shellcheck shell=sh
# whole_rules PROGRAM ARGUMENT...  prints what an iptables-save prints. Changes nothing.
# While another program writes rules, it may print a chain twice, and exit with 0. Then it runs again.

whole_rules() (
  until_s=''
  while :; do
    rules=$("$@") || exit
    if printf '%s\n' "$rules" | awk '
      /^\*/ { table = $1 }
      /^:[^ ]+ [^ ]+ \[[0-9]+:[0-9]+\]$/ && seen[table, $1]++ { twice = 1 }
      END { exit twice }'; then
      [ -z "$rules" ] || printf '%s\n' "$rules"
      exit
    fi
    [ "$(date +%s)" -lt "${until_s:=$(($(date +%s) + 15))}" ] || break
    sleep 0.1
  done
  echo "for 15 s, $1 printed a chain twice: another program keeps writing rules" >&2
  exit 1
)
