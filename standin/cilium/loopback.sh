#!/bin/sh
# The loopback plugin that Cilium brings.
# shellcheck disable=SC2154 # the runtime sets the variables
[ "$CNI_COMMAND" = ADD ] || exit 0
nsenter --net="$CNI_NETNS" ip link set lo up || exit 1
printf '{"cniVersion":"0.3.1","interfaces":[{"name":"lo","mac":"00:00:00:00:00:00","sandbox":"%s"}],' "$CNI_NETNS"
printf '"ips":[{"version":"4","interface":0,"address":"127.0.0.1/8"}],"dns":{}}'
