# shellcheck shell=sh
# The CNI plugin for pods that start and end during the handover. Functions only.
# flannel's plugin makes the interface and gives the address, so there is one IPAM. Then the pod is adopted like the others.
# shellcheck disable=SC2154 # state.sh sets the variables, and containerd those in capitals

argument() { echo "$CNI_ARGS" | tr ';' '\n' | sed -n "s/^$1=//p"; }
flannel() { printf %s "$configuration" | "${0%/*}/flannel"; }
refuse() {
  printf '{"cniVersion":"1.0.0","code":11,"msg":"cni-migrate: %s"}' "$(printf %s "$1" | tr -c 'A-Za-z0-9 .,:/_-' ' ')"
  exit 1
}

# Under the lock, so that no switch comes between looking and acting.
join_network() {
  converge >/dev/null
  [ "$(line_of "$live/network")" = cilium ] || { keep_links_up; return 0; }
  [ "$1" = adopted ] && { remove_bypass "$(lxc_of "$CNI_CONTAINERID")"; return 0; }
}

# As Cilium's own plugin does. After a boot, pods that failed at once would take the CPU that the agent needs to start.
wait_for_agent() {
  for _ in $(seq 30); do
    [ "$(line_of "$live/network")" = cilium ] || return 0
    [ ! -S /run/cilium/cilium.sock ] || case $(agent GET "$(endpoint_of "$CNI_CONTAINERID")") in *200 | *404) return 0 ;; esac
    sleep 1
  done
  return 1
}

add_pod() {
  wait_for_agent || refuse "Cilium's agent does not answer"
  # The rollback waits for pods that are starting.
  exec 8>"$live/starting" && flock -s 8
  mkdir -p "$live/started" && : > "$live/started/$CNI_CONTAINERID"
  [ ! -e "$folder/committed" ] || { locked make_bridge; locked sync_leases; }
  result=$(flannel) || { printf %s "$result"; exit 1; }
  if [ -e "$conflist" ]; then
    addresses=$(echo "$result" | sed -n 's/.*"address": *"\([0-9.]*\)\/.*/\1/p' | head -n 1)
    [ -z "$router6" ] || addresses=$addresses,$(echo "$result" | sed -n 's/.*"address": *"\([0-9a-f]*:[0-9a-f:]*\)\/.*/\1/p' | head -n 1)
    state=adopted
    why=$(adopt "$CNI_CONTAINERID" "$CNI_NETNS" "$addresses" \
      "$(argument K8S_POD_NAMESPACE)" "$(argument K8S_POD_NAME)" "$(argument K8S_POD_UID)" true 2>&1) || state=failed
    # While flannel carries the pods, they start without the agent too. They are adopted before the switch.
    locked join_network $state || refuse "$why"
  fi
  printf %s "$result"
}

plugin() {
  configuration=$(cat)
  case $CNI_COMMAND in
    ADD) add_pod ;;
    DEL) forget_endpoint "$CNI_CONTAINERID"; rm -f "$live/started/$CNI_CONTAINERID"; flannel ;;
    *) flannel ;;
  esac
}
