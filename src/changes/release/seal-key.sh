# shellcheck shell=sh
# Prints the key of a plan's seals. All servers have the same key of the CA, and it stays on them. Changes nothing.
# $1: K3s' data-dir

ca=$1/server/tls/server-ca.key
[ -s "$ca" ] || { echo "$ca is missing" >&2 && exit 1; }
{ echo 'cni-migrate seals' && cat -- "$ca"; } | sha256sum
