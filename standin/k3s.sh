#!/bin/sh
# The stand-in for K3s: /usr/local/bin/k3s on the nodes. Programs ask for the version all the time and wait only a
# moment, so the shell answers that by itself.
case ${0##*/}:$1 in
k3s:--version | k3s:-v)
  printf 'k3s version v1.34.4+k3s1 (practice)\ngo version go1.24.12\n'
  exit
  ;;
esac
# It is started dozens of times a minute: compile it once.
export NODE_COMPILE_CACHE=/var/cache/migrate-lab
STANDIN_ARGV0=${0##*/} exec /usr/lib/migrate-lab/bin/node /usr/lib/migrate-lab/app/standin/k3s.ts "$@"
