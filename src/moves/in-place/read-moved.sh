# shellcheck shell=sh
# Facts "moved": whether the node has pods that were moved in place. Only a pod that flannel started has an alias.
# Runs after facts/prelude.sh. Changes nothing.

emit moved.any grep -qs . /sys/class/net/lxc*/ifalias
