#!/bin/sh
# Stands in for flannel's CNI plugin. Like that, it hands the work to the bridge plugin, and remembers what it told it.
# shellcheck disable=SC1091,SC2154 # the file has the variables in capitals
cat >/dev/null
saved=/var/lib/cni/flannel/$CNI_CONTAINERID
if [ "$CNI_COMMAND" = DEL ]; then
  [ ! -e "$saved" ] || { "$CNI_PATH/bridge" < "$saved" && rm "$saved"; }
  exit
fi
. /run/flannel/subnet.env
mkdir -p /var/lib/cni/flannel
cat > "$saved" <<END
{"cniVersion":"1.0.0","name":"cbr0","type":"bridge","mtu":$FLANNEL_MTU,"ipMasq":false,
 "forceAddress":true,"hairpinMode":true,"isDefaultGateway":true,"isGateway":true,
 "ipam":{"type":"host-local","ranges":[[{"subnet":"$FLANNEL_SUBNET"}]],"routes":[{"dst":"$FLANNEL_NETWORK"}]}}
END
exec "$CNI_PATH/bridge" < "$saved"
