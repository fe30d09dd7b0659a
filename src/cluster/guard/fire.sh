# shellcheck shell=sh
# Runs when a guard's timer ends. Changes the node: runs the guard's `restore`, and keeps its output in `receipt`.
# $1: the guard's folder.
# The link `decided` can be made only once: by this script (fired) or by disarm.sh (disarmed). Only the guard's own
# files are synced: a mount that needs the network would block the script that repairs the network. uutils' sync
# needs -d for that.

. ../../access/ssh/path.sh
. ../host/clock.sh
cd "$1" || exit 0
ln -s fired decided 2>/dev/null || exit 0
umask 077
now_ms > ./at
timeout 10 sync -d -- at
sh ./restore 2>/dev/null </dev/null | tee -a receipt
now_ms > ended.new
timeout 10 sync -d -- receipt ended.new
mv ended.new ended
timeout 10 sync -d -- .
