# shellcheck shell=sh
# Facts "manifests": the files that a server applies at each start. Their texts may have secrets, and stay on the node.
# Runs after facts/prelude.sh. Changes nothing.
# shellcheck disable=SC2154 # find-k3s.sh sets k3s_data

manifest_files() {
  [ -d "$k3s_data/server/manifests" ] || return 0
  cd "$k3s_data/server/manifests" || return
  find -L . -type f \( -iname '*.yaml' -o -iname '*.yml' -o -iname '*.json' -o -name '*.skip' \) | head -n 1001 |
    while IFS= read -r path; do
      printf '%s %.64s %s\n' "$(stat -L -c %Y -- "$path")" "$(sha256sum <"$path")" "${path#./}"
    done
}
emit manifests.files manifest_files
