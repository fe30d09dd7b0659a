#!/bin/sh
# cilium-dbg, in the agent's container. The agent makes its output: debug.ts
exec curl -q -fsSN --noproxy '*' --unix-socket /run/cilium/cilium.sock --data "$*" http://localhost/cilium-dbg
