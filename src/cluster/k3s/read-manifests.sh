# shellcheck shell=sh
# Facts "manifests": the files that a server applies at each start. Their texts may have secrets, and stay on the node.
# Runs after facts/prelude.sh. Changes nothing.
# shellcheck disable=SC2154 # find-k3s.sh sets k3s_data

# A plain digest would let the reader of a plan test a guess at such a secret. All servers have the same key of the CA, so their
# digests can still be compared.
manifest_digest() {
  case $1 in *.skip) cat -- "$1" ;; *) cat -- "$k3s_data/server/tls/server-ca.key" "$1" ;; esac | sha256sum
}
manifest_files() {
  [ -d "$k3s_data/server/manifests" ] || return 0
  cd "$k3s_data/server/manifests" || return
  find -L . -type f \( -iname '*.yaml' -o -iname '*.yml' -o -iname '*.json' -o -name '*.skip' \) | head -n 1001 |
    while IFS= read -r path; do
      printf '%s %.64s %s\n' "$(stat -L -c %Y -- "$path")" "$(manifest_digest "$path")" "${path#./}"
    done
}
emit manifests.files manifest_files
# Prints `COUNT KIND PATH` for each kind of which a file has several objects.
manifest_repeats() {
  cd "$k3s_data/server/manifests" || return
  find -L . -type f \( -iname '*.yaml' -o -iname '*.yml' \) -exec awk '
    /^kind: *["\047]?[A-Za-z0-9]+["\047]? *(#.*)?\r?$/ {
      kind = substr($0, 6); sub(/#.*/, "", kind); gsub(/[^A-Za-z0-9]/, "", kind)
      count[kind " " substr(FILENAME, 3)]++
    }
    END { for (one in count) if (count[one] > 1) print count[one], one }' {} + | head -n 5000
}
emit manifests.repeats manifest_repeats
