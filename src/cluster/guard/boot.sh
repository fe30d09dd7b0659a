# shellcheck shell=sh
# Runs when the node boots while a guard is armed, before K3s starts. Changes the node: the guard counts as fired.
# $1: the guard's folder. Runs `at-boot` there, and keeps its output in `receipt`.
# Nothing runs if the guard was disarmed. The link `decided` comes last: if this is cut short, the next boot repeats it.

. ../../access/ssh/path.sh
. ../host/clock.sh
cd "$1" && [ "$(readlink decided)" != disarmed ] || exit 0
umask 077
# A node that boots again and again must not fill its disk.
if [ -L decided ]; then exec sh ./at-boot </dev/null; fi
sh ./at-boot </dev/null | tee -a receipt
ln -s fired decided 2>/dev/null || exit 0
now_ms > ./at
cp at ended
timeout 10 sync -d -- at receipt ended .
