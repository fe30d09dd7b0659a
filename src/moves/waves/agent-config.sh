# shellcheck shell=sh
# Prints a digest of the settings that Cilium's agent on this node has read, or nothing if that is not known. Changes nothing.
# The pod's init container copies cilium-config into this folder when the pod is created, and again after each boot.

. ../../cluster/cilium/find-agent.sh
find_agent || exit 0
cd "/proc/$agent_pid/root/tmp/cilium/config-map" 2>/dev/null || exit 0
# Without that container, the folder is the ConfigMap itself, and follows each change.
[ -f config-sources ] || exit 0
sha256sum -- * | grep -v '  config-sources\(-overrides\)\{0,1\}$' | LC_ALL=C sort | sha256sum
