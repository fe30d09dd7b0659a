# shellcheck shell=sh
# Copies a SQLite database and its write-ahead log while K3s writes to them. Nodes have no sqlite3.
# $1: the database. $2: a folder for copies. Prints the name of a new folder in it, or "again".
# SQLite changes the database only with pages of the log, and gives the log a new header before it overwrites them. So under
# one header, the log holds every page that changed while the database was copied (sqlite.org/fileformat2.html#walformat).

set -eu
umask 077
header() { head -c 32 -- "$1" 2>/dev/null | base64; }
mkdir -p -- "$2"
# Its own folder: an earlier attempt may still run.
copy=$(mktemp -d "$2/XXXXXX")
before=$(header "$1-wal")
cat -- "$1" >"$copy/state.db"
if [ -e "$1-wal" ]; then cat -- "$1-wal"; fi >"$copy/state.db-wal"
# An empty log has no header that could tell.
if [ "$(header "$1-wal")" = "$before" ] &&
  { [ -n "$before" ] || [ "$(sha256sum <"$1")" = "$(sha256sum <"$copy/state.db")" ]; }; then
  basename "$copy"
else
  rm -rf -- "$copy"
  echo again
fi
