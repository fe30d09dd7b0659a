# shellcheck shell=sh
# Writes on the node which process a watch belongs to. $1: the watch's folder. stdin: the owner.

set -eu
umask 077
mkdir -p "$1"
cat > "$1/owner"
