# shellcheck shell=sh
# Prints the key of a plan's seals. All servers have the same key of the CA, and it stays on them. Changes nothing.
# $1: K3s' data-dir

ca=$1/server/tls/server-ca.key
secret=$(cat -- "$ca")
[ -n "$secret" ] || { echo "$ca is missing" >&2 && exit 1; }
printf 'cni-migrate seals\n%s' "$secret" | sha256sum
