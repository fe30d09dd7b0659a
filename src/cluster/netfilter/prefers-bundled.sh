# shellcheck shell=sh
# prefers_bundled: whether K3s is set to use its own programs before the host's. Call it after find-k3s.sh. Changes nothing.
# shellcheck disable=SC2154 # find-k3s.sh sets k3s_config and k3s_exec

# As for K3s, the configuration files count first, in their order, and the command line last.
prefers_bundled() {
  {
    for file in "$k3s_config" "$k3s_config.d"/*.[yY][mM][lL] "$k3s_config.d"/*.[yY][aA][mM][lL]; do echo "$file"; done | sort |
      while read -r file; do
        awk '{ gsub(/["\047\r]/, "") } $1 == "prefer-bundled-bin:" { print $2 }' "$file" 2>/dev/null
      done
    printf '%s\n' "$k3s_exec" | tr ' ' '\n' | sed -nE 's/^--prefer-bundled-bin$/true/p; s/^--prefer-bundled-bin=//p'
  } | tail -n 1 | grep -qixE '1|t|true|y|yes|on'
}
