# shellcheck shell=sh
# Facts "containerd": the CNI folders that containerd uses, and those that imported files name. Runs after facts/prelude.sh.
# Changes nothing. Only folders are sent: the rest of its configuration may have a registry's password.
# shellcheck disable=SC2154 # find-k3s.sh sets k3s_data

toml_strings() { awk -v key="$1" -v within="$2" "$(cat ./toml-strings.awk)" "$3"; }
# The files that $1 imports, and theirs. Each adds a dot to $2, so that a circle ends.
containerd_imports() {
  [ "$2" != ... ] || return 0
  toml_strings imports . "$1" | while IFS= read -r pattern; do
    case $pattern in /*) ;; *) pattern=${1%/*}/$pattern ;; esac
    IFS=
    for path in $pattern; do
      [ ! -f "$path" ] || { printf '%s\n' "$path"; containerd_imports "$path" ".$2"; }
    done
  done
}
containerd_config=$k3s_data/agent/etc/containerd/config.toml
containerd_folders() { toml_strings '(cni_)?conf_dir|bin_dirs?' cni "$1"; }
# Pairs of fields: a file, and a folder that it names.
containerd_named() {
  containerd_imports "$containerd_config" '' | sort -u | while IFS= read -r path; do
    [ "$path" = "$containerd_config" ] || containerd_folders "$path" | while IFS= read -r folder; do
      printf '%s\0%s\0' "$path" "$folder"
    done
  done
}
containerd_used() { crictl_in 10 info 2>/dev/null | awk '/"cni": [{]/ { on = 1 } on { print } on && /[}]/ { exit }'; }
emit containerd.given containerd_folders "$containerd_config"
emit containerd.named containerd_named
emit containerd.used containerd_used
