# shellcheck shell=sh
# Facts "cni": files and folders of CNI, flannel and Cilium. Runs after facts/prelude.sh. Changes nothing.
# Only the texts of configurations are sent, because some CNIs keep a kubeconfig with a token beside them.
# shellcheck disable=SC2154 # find-k3s.sh sets k3s_data

cni_agent=$k3s_data/agent/etc
cni_sysctl=/etc/sysctl.d/99-zzz-override_cilium.conf
cni_places() {
  for place in /etc/cni/net.d /opt/cni/bin "$cni_agent/cni/net.d" "$k3s_data/data/cni" "$cni_agent/flannel" /var/lib/cni /run/flannel; do
    [ ! -d "$place" ] || "$1" "$place"
  done
}
# BusyBox has neither -printf nor -z. Its way starts programs for each file, which is slower.
cni_describe() {
  if find / -maxdepth 0 -printf '' 2>/dev/null; then find "$@" -printf '%y %m %s\0%p\0'
  else find "$@" -exec sh -c 'for path do
    said=$(stat -c "%A %a %s" -- "$path") && printf "%.1s %s\0%s\0" "$(echo "$said" | tr - f)" "${said#* }" "$path"
  done' sh {} +; fi
}
# Not of the plugins: they are hundreds of megabytes.
cni_digest() {
  if sha256sum -z /dev/null >/dev/null 2>&1; then find "$1" -type f -size -65537c -exec sha256sum -z -- {} +
  else find "$1" -type f -size -65537c -exec sh -c 'for file do sum=$(sha256sum <"$file") && printf "%.64s  %s\0" "$sum" "$file"; done' sh {} +; fi
}
cni_list() {
  cni_places cni_describe
  for place in /run/cilium /var/lib/cilium "$cni_sysctl"; do
    [ ! -e "$place" ] || cni_describe "$place" -maxdepth 1
  done
}
cni_digests() {
  cni_places cni_digest
  [ ! -f "$cni_sysctl" ] || cni_digest "$cni_sysctl"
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
