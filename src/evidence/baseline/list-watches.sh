# shellcheck shell=sh
# Lists watches on the node, one a line: NAME, a tab, the owner in base64. Changes nothing.
# $1: the folder that has a folder for each.

for folder in "$1"/evidence-*; do
  [ -d "$folder" ] || continue
  printf '%s\t' "${folder##*/}"
  [ ! -f "$folder/owner" ] || head -c 4096 "$folder/owner" | base64 -w0
  echo
done
