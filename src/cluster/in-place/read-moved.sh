# shellcheck shell=sh
# Facts "moved": the running pods that were moved in place, and whether each has Cilium's MTUs and routes.
# Runs after facts/prelude.sh. Changes nothing.

moved_pods() (
  grep -qs . /sys/class/net/lxc*/ifalias || exit 0
. ./places.sh
. ./running-pods.sh
  config=$(curl -q -s --noproxy '*' --max-time 90 --unix-socket /run/cilium/cilium.sock http://localhost/v1/config)
  link_mtu=$(echo "$config" | sed -n 's/.*"deviceMTU": *\([0-9][0-9]*\).*/\1/p')
  route_mtu=$(echo "$config" | sed -n 's/.*"routeMTU": *\([0-9][0-9]*\).*/\1/p')
  [ -n "$link_mtu" ] && [ -n "$route_mtu" ] || { echo "Cilium's agent does not tell its MTU" >&2; exit 1; }
  if [ -e "$folder/settings" ] && [ ! -e "$folder/committed" ]; then is_committed=0; else is_committed=1; fi
  # is_like NETNS FAMILY
  is_like() {
    printf 'link show eth0\nroute show\nrule show\n' | nsenter --net="$1" ip "-$2" -batch - |
      awk -v family="$2" -v is_committed=$is_committed -v link_mtu="$link_mtu" -v route_mtu="$route_mtu" "$(cat ./like-ciliums.awk)"
  }
  list_pods | while read -r id netns addresses namespace name _; do
    link=/sys/class/net/$(printf 'lxc%.12s' "$(printf %s "$id:eth0" | sha256sum)")
    # Only a pod that flannel started has an alias.
    [ -n "$(line_of "$link/ifalias")" ] || continue
    if [ "$(line_of "$link/mtu")" = "$link_mtu" ] && is_like "$netns" 4 && { [ "$addresses" = "${addresses%,*}" ] || is_like "$netns" 6; }; then
      echo "like $namespace/$name"
    # It may have ended meanwhile.
    elif [ -e "$link" ]; then echo "unlike $namespace/$name"
    fi
  done
)
emit moved.pods moved_pods
