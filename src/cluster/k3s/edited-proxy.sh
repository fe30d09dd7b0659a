# shellcheck shell=sh
# Prints those of the files $2... that are newer than $1, if K3s' next start would give containerd another HTTP proxy than it has.
# K3s passes its variables on, and CONTAINERD_NAME wins over NAME: pkg/agent/containerd/containerd.go. The addresses may have
# passwords, so the shell itself compares them. NO_PROXY is left out: K3s adds to it.
# shellcheck disable=SC2154 # find-k3s.sh sets k3s_pid and value

edited_proxy() {
  started=$1 && shift
  [ $# -gt 0 ] && written=$(find -L "$@" -prune -type f -newer "$started" 2>/dev/null | grep .) || return 0
  grep -ls "^PPid:[[:space:]]*$k3s_pid\$" /proc/[0-9]*/status | while read -r child; do
    grep -qsx containerd "${child%/*}/comm" || continue
    running=$(tr '\0' '\n' <"${child%/*}/environ" | grep .) || continue
    for name in HTTP_PROXY HTTPS_PROXY http_proxy https_proxy; do
      next=$({ variable "$name"; variable "CONTAINERD_$name"; } | sed -n '$p')
      property "$name" "$running"
      [ "$next" = "$value" ] || { printf '%s\n' "$written" && return; }
    done
  done
}
