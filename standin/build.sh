#!/bin/sh
# Compiles the datapath into the folder $1. Nodes have no compiler, so this runs on the machine of the lab.
exec clang -O2 -g -target bpf "-I/usr/include/$(uname -m)-linux-gnu" -c "${0%/*}/cilium/datapath.c" -o "$1/datapath.o"
