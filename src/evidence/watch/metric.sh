# shellcheck shell=sh
# Writes a file for node_exporter's textfile collector, and removes it when the script is stopped: otherwise node_exporter
# would show the last values for ever.
# $0: what is measured   $1: the folder of these files

file=$1/cni-migrate-$0.prom
# $1 name   $2 type   $3 what it means   $4 labels, in braces, or nothing   $5 value
metric() { printf '# HELP %s %s\n# TYPE %s %s\n%s%s %s\n' "$1" "$3" "$1" "$2" "$1" "$4" "$5"; }
# $1: when this was last measured, in seconds since 1970
measured() { metric cni_migrate_measured_timestamp_seconds gauge 'When this was last measured.' "{part=\"$0\"}" "$1"; }
# Replaces the file by stdin, in one step.
save() { cat >"$file.part" && mv "$file.part" "$file"; }
trap 'rm -f "$file"; exit' TERM INT
