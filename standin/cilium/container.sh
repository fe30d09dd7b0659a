#!/bin/sh
# container.sh BPFTOOL COMMAND...: runs the agent in a mount namespace that has the programs of Cilium's image.
# shellcheck disable=SC2016 # the inner shell expands them
exec unshare --mount --propagation slave sh -ec 'mount -t tmpfs none /usr/local/sbin
  install "$0" /usr/local/sbin/cilium-dbg
  ln -s "$1" /usr/local/sbin/bpftool
  shift
  exec "$@"' "${0%/*}/cilium-dbg.sh" "$@"
