# shellcheck shell=sh
# Facts "cni-dirs", a part of "k3s": where containerd looks for CNI files. Runs after facts/prelude.sh. Changes nothing.
# shellcheck disable=SC2154 # find-k3s.sh sets k3s_data

# Only this section: another may have a registry's password.
emit k3s.cni awk '/^[ \t]*\[/ { on = /cni\]/ } on' "$k3s_data/agent/etc/containerd/config.toml"
