# shellcheck shell=sh
# Takes back all that hold.sh has done. If it is too early for that, it prints why, and changes nothing. Safe to run twice.
# $1: K3s' data directory. $2: the text that marks our files.
#
# After a start, K3s applies every manifest again and again, until one pass has had no error. From then on it applies only a file
# whose digest differs from the one that it applied last. So a manifest that it sees only then changes nothing.
set -eu
manifests=$1/server/manifests images=$1/agent/images mark=$2
is_ours() { [ -f "$1" ] && [ "$(head -n 1 "$1")" = "$mark" ]; }

for skip in "$manifests"/*.skip; do
  is_ours "$skip" || continue
  # K3s writes this file at each start, just before its first pass.
  if [ -n "$(find "$manifests" -name rolebindings.yaml -mmin -1)" ]; then echo starting && exit; fi
  if journalctl -q -u 'k3s*' --since=-40s 2>/dev/null | grep -q 'Failed to process config'; then echo failing && exit; fi
  break
done

# K3s writes all its own files within moments. So a file that is newer than that, or gone, is the owner's doing.
is_as_k3s_wrote() { [ -f "$1" ] && [ "$(stat -c %Y "$1")" -le $(($(stat -c %Y "$manifests/rolebindings.yaml") + 10)) ]; }

for copy in "$manifests"/*.cni-migrate "$manifests"/*/*.cni-migrate; do
  [ -f "$copy" ] || continue
  file=${copy%.cni-migrate}
  # Without a start since the copy, the file is still the owner's.
  if [ -n "$(find "$manifests" -name rolebindings.yaml -newer "$copy")" ] && is_as_k3s_wrote "$file" && ! cmp -s "$copy" "$file"; then
    cat "$copy" >"$file"
  fi
  rm "$copy"
done
for skip in "$manifests"/*.skip; do
  if is_ours "$skip"; then rm "$skip"; fi
done
if [ -e "$images/.cni-migrate" ]; then rm -f "$images/.cache.json" "$images/.cni-migrate"; fi
