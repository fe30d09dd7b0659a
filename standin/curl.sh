#!/bin/sh
# /usr/local/bin/curl on the nodes. They reach no repository, and the stand-in's helm Job brings Cilium's chart itself.
case "$*" in *" https://helm.cilium.io/index.yaml") exit 0 ;; esac
exec /usr/bin/curl "$@"
