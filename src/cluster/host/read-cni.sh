# shellcheck shell=sh
# Facts "cni": files and folders of CNI, flannel and Cilium. Runs after facts/prelude.sh. Changes nothing.
# Only the texts of configurations are sent, because some CNIs keep a kubeconfig with a token beside them.
# shellcheck disable=SC2154 # find-k3s.sh sets k3s_data

cni_agent=$k3s_data/agent/etc
cni_sysctl=/etc/sysctl.d/99-zzz-override_cilium.conf
# Runs the function $1 with those of the other arguments that exist, if any does.
cni_existing() {
  cni_function=$1
  shift
  for place do shift && { [ ! -e "$place" ] || set -- "$@" "$place"; }; done
  [ $# = 0 ] || "$cni_function" "$@"
}
cni_places() {
  cni_existing "$1" /etc/cni/net.d /opt/cni/bin "$cni_agent/cni/net.d" "$k3s_data/data/cni" "$cni_agent/flannel" /var/lib/cni \
    /run/flannel "$cni_sysctl"
}
# BusyBox has neither -printf nor -z. Its way starts programs for each file, which is slower.
cni_describe() {
  if find / -maxdepth 0 -printf '' 2>/dev/null; then find "$@" -printf '%y %m %s\0%p\0'
  else find "$@" -exec sh -c 'for path do
    said=$(stat -c "%A %a %s" -- "$path") && printf "%.1s %s\0%s\0" "$(echo "$said" | tr - f)" "${said#* }" "$path"
  done' sh {} +; fi
}
cni_describe_top() { cni_describe "$@" -maxdepth 1; }
# Not of private keys, nor of the plugins: they are hundreds of megabytes.
cni_digest() {
  if sha256sum -z /dev/null >/dev/null 2>&1; then find "$@" -type f ! -name '*key' -size -65537c -exec sha256sum -z -- {} +
  else find "$@" -type f ! -name '*key' -size -65537c -exec sh -c 'for file do sum=$(sha256sum <"$file") && printf "%.64s  %s\0" "$sum" "$file"; done' sh {} +; fi
}
cni_text() {
  find "$@" -type f -size -65537c \( -name '*.conf' -o -name '*.conflist' -o -name '*.json' -o -name '*.cilium_bak' -o -name '*.env' \) \
    -exec sh -c 'for file do printf "%s\0" "$file"; base64 <"$file"; printf "\0"; done' sh {} +
}
# A file that goes while it is read makes find fail, and the files of pods come and go.
cni_list() { cni_places cni_describe; cni_existing cni_describe_top /run/cilium /var/lib/cilium; return 0; }
cni_digests() { cni_places cni_digest; return 0; }
cni_texts() { cni_existing cni_text /etc/cni/net.d "$cni_agent/cni/net.d" "$cni_agent/flannel" /run/flannel; return 0; }
emit cni.list cni_list
emit cni.digests cni_digests
emit cni.texts cni_texts
