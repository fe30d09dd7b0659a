#!/bin/sh
# Stands in for cilium-dbg, in the mount namespace of agent.ts, which knows the answers.
exec curl -q -fsS --noproxy '*' --unix-socket /run/cilium/cilium.sock --data "$*" http://localhost/cilium-dbg
