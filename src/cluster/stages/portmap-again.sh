# shellcheck shell=sh
# portmap-again.sh NETWORK: makes every running pod one of the CNI network NETWORK, with portmap's rules for its host ports.
# Changes the node. Safe to repeat. See docs/facts/stages.md#host-ports.

. ../../access/ssh/path.sh
set -u
network=$1
cd /var/lib/cni/results 2>/dev/null || exit 0

# What containerd remembers of pods that started without portmap. A rollback to flannel finds pods by this name.
for file in cilium-*-eth0; do
  [ ! -e "$file" ] || mv "$file" "$network-${file#cilium-}" || [ ! -e "$file" ] || exit
done

for file in "$network"-*-eth0; do
  text=$(cat "$file" 2>/dev/null) || continue
  id=${file#"$network"-}
  id=${id%-eth0}
  # A pod's annotations are in there too. Their values are texts, so none can look like these keys.
  result=${text##*\"result\":\{}
  netns=${result#*\"sandbox\":\"}
  netns=${netns%%\"*}
  # The pod has ended under the other name.
  [ -e "$netns" ] || { rm -f "$file"; continue; }
  case $text in *'"portMappings":[{'*) ;; *) continue ;; esac
  ports=${text##*\"portMappings\":\[}
  # One of each family.
  ips=$(printf %s "$result" | grep -o '"address":"[0-9a-f.:/]*"' | awk '{ printf "%s{\"version\":\"%d\",%s}", (NR > 1 ? "," : ""), (/[.]/ ? 4 : 6), $0 }')
  said=$(
    printf '{"cniVersion":"0.3.1","name":"%s","type":"portmap","runtimeConfig":{"portMappings":[%s]},"prevResult":{"cniVersion":"0.3.1","ips":[%s]}}' \
      "$network" "${ports%%\]*}" "$ips" |
      CNI_COMMAND=ADD CNI_CONTAINERID=$id CNI_NETNS=$netns CNI_IFNAME=eth0 CNI_PATH=/opt/cni/bin /opt/cni/bin/portmap
  ) || { echo "portmap refuses the sandbox $id: $said" >&2; exit 1; }
done
