# shellcheck shell=sh
# Runs when the node boots with a guard that can stop Cilium's agent, before K3s starts. Changes the node.
# $1: the guard's folder.
# A guard that has fired holds the agent down again. An armed one is armed anew, with the network of this boot: a power cut does
# not show that the agent cuts the node off.

. ../../access/ssh/path.sh
cd "$1" || exit 0
umask 077
[ "$(readlink decided)" != fired ] || exec sh ./at-boot </dev/null
[ ! -L decided ] || exit 0
rm -f receipt had-cilium
sh ./save agent </dev/null && ./program guard-witnesses </dev/null && exec sh ./start
