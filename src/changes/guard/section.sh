# shellcheck shell=sh
# section FILE TABLE: one table of what iptables-save printed, without counters. Changes nothing.

section() { awk -v table="*$2" '$1 == table { inside = 1 } inside { if (/^:/) sub(/ \[[0-9]+:[0-9]+\]$/, ""); print } /^COMMIT/ { inside = 0 }' "$1"; }
