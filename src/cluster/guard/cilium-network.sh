# shellcheck shell=sh
# Recognises what is Cilium's in a node's network, by name. Functions only; changes nothing.
# Cilium's are: its own devices, pods' links with twelve hexadecimal digits, and the programs it loads (`bpf_*` before
# 1.12, `cil_*` since). See docs/facts/cilium.md#what-an-uninstall-leaves.

list_links() { ip -o link show | sed 's/^[0-9]*: \([^:@]*\).*/\1/'; }
is_pods() { case $1 in lxc????????????) true ;; *) false ;; esac; }
is_ciliums() { case $1 in cilium_*|lxc_health) true ;; *) is_pods "$1" ;; esac; }
# Prints `LINK DIRECTION PROTOCOL PREF HANDLE` of each filter of Cilium's. A node has a link for each pod, but only links
# with one of these two qdiscs can have such filters.
list_filters() {
  for link in $(tc qdisc show 2>/dev/null | sed -nE 's/^qdisc (clsact|ingress) [^ ]* dev ([^ ]*) .*/\2/p'); do
    for direction in ingress egress; do
      echo "$link $direction"
      tc filter show dev "$link" "$direction" 2>/dev/null || :
    done
  done | sed -nE '/^[^ ]+ (in|e)gress$/h
    /^filter protocol .* bpf .*handle 0x[0-9a-f]* (cil_|bpf_|cilium)/ {
      G
      s/^filter protocol ([^ ]*) pref ([0-9]*) bpf .*handle (0x[0-9a-f]*) .*\n(.*)/\4 \1 \2 \3/p
    }'
}
# Reads `ip rule show`, prints `PRIORITY SELECTOR` of Cilium's rules. They are recognised by mark, table and priority
# together: other programs may use neighbouring numbers, or the same priority. The agent moves "from all lookup local"
# from 0 to 100 while its L7 proxy is on.
ciliums_rules() {
  sed -n 's/^\([0-9]*\):.* \(fwmark 0x[0-9a-f]*\/0xf00 lookup \(200\|2004\|2005\)\)\( .*\)\{0,1\}$/\1 \2/p
    s/^\(112\):.* \(to [0-9./]* lookup 202\)\( .*\)\{0,1\}$/\1 \2/p
    s/^\(100\):.*\(from all lookup local\)\( .*\)\{0,1\}$/\1 \2/p'
}
