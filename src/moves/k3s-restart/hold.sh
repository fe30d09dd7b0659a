# shellcheck shell=sh
# Keeps K3s' next starts from applying some manifests, and from importing its image archives again. Safe to run twice.
# $1: K3s' data directory. $2: the text that marks our files. Then any of:
#   skip=NAME  K3s ignores the manifest NAME
#   copy=PATH  save that manifest, which K3s overwrites when it starts
#   cache      K3s remembers the archives that it has imported
set -eu
manifests=$1/server/manifests images=$1/agent/images mark=$2
shift 2
for order do
  case $order in
  skip=*)
    mkdir -p "$manifests"
    [ -e "$manifests/${order#*=}.skip" ] || printf '%s\n' "$mark" >"$manifests/${order#*=}.skip"
    ;;
  copy=*)
    file=$manifests/${order#*=}
    if [ -f "$file" ] && [ ! -e "$file.cni-migrate" ]; then
      (umask 077 && cat "$file" >"$file.cni-migrate-new")
      mv "$file.cni-migrate-new" "$file.cni-migrate"
    fi
    ;;
  cache)
    [ -e "$images/.cache.json" ] || { : >"$images/.cni-migrate" && : >"$images/.cache.json"; }
    # Whenever a list of images leaves the folder, the running K3s writes what it has imported into .cache.json.
    : >"$images/cni-migrate.txt"
    rm "$images/cni-migrate.txt"
    ;;
  esac
done
