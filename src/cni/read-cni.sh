# shellcheck shell=sh
# Facts "cni": files and folders of CNI, flannel and Cilium. Runs after facts/prelude.sh. Changes nothing.
# Only the texts of configurations are sent, because some CNIs keep a kubeconfig with a token beside them.
# shellcheck disable=SC2154 # find-k3s.sh sets k3s_data

cni_agent=$k3s_data/agent/etc
cni_places() {
  for place in /etc/cni/net.d /opt/cni/bin "$cni_agent/cni/net.d" "$k3s_data/data/cni" "$cni_agent/flannel" /var/lib/cni /run/flannel; do
    [ ! -d "$place" ] || find "$place" "$@"
  done
}
cni_list() {
  cni_places -printf '%y %m %s\0%p\0'
  for place in /run/cilium /var/lib/cilium /etc/sysctl.d/99-zzz-override_cilium.conf; do
    [ ! -e "$place" ] || find "$place" -maxdepth 1 -printf '%y %m %s\0%p\0'
  done
}
cni_digests() {
  cni_places -type f -exec sha256sum -z -- {} +
  [ ! -f /etc/sysctl.d/99-zzz-override_cilium.conf ] || sha256sum -z -- /etc/sysctl.d/99-zzz-override_cilium.conf
}
cni_texts() {
  for place in /etc/cni/net.d "$cni_agent/cni/net.d" "$cni_agent/flannel" /run/flannel; do
    [ ! -d "$place" ] || find "$place" -type f -size -65537c \
      \( -name '*.conf' -o -name '*.conflist' -o -name '*.json' -o -name '*.cilium_bak' -o -name '*.env' \) \
      -exec sh -c 'for file do printf "%s\0" "$file"; base64 <"$file" | tr -d "\n"; printf "\0"; done' sh {} +
  done
}
emit cni.list cni_list
emit cni.digests cni_digests
emit cni.texts cni_texts
