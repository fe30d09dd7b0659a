# shellcheck shell=sh
# Runs when a guard's timer ends. If the node is cut off, or is within 30 of the guard's times, it changes the node: runs the
# guard's `restore`, and keeps its output in `receipt`. A guard without `peers` does that at once.
# $1: the guard's folder.
# The link `decided` can be made only once: by this script (fired, spared) or by the operator (disarmed). Only the guard's own
# files are synced: a mount that needs the network would block the script that repairs the network. uutils' sync
# needs -d for that.

. ../../access/ssh/path.sh
. ../../cluster/host/clock.sh
cd "$1" || exit 0
umask 077
why=
if [ -e peers ] && why=$(./program guard-watch 2>&1 </dev/null); then
  ln -s spared decided 2>/dev/null
  exit 0
fi
ln -s fired decided 2>/dev/null || exit 0
now_ms > ./at
timeout 10 sync -d -- at
{
  [ -z "$why" ] || printf '%s\n' "$why" | sed '$!d; s/^/why: /'
  timeout "$(cat seconds)" sh ./restore 2>/dev/null </dev/null
  [ $? != 124 ] || : > cut-short
} | tee receipt
now_ms > ended.new
timeout 10 sync -d -- receipt ended.new
[ -e cut-short ] || mv ended.new ended
timeout 10 sync -d -- .
