# Reads what `ip` prints in a pod for one `family`: `link show eth0`, `route show` and `rule show`. Prints the commands for `ip -batch` that
# make the pod's end as the network `to` would have made it, with the MTUs `link_mtu` and `route_mtu`. Nothing if it is so.
# For flannel, and back to the trial, it also needs the pod's `address`, and the node's `router`, `range` and `cluster`.
# The pod's owner may have chosen any of these lines. So only numbers are taken from them.

BEGIN {
  altname = "cilium_cni:eth0"
  is_ipv4 = family == 4
  ip = is_ipv4 ? "[0-9]+[.][0-9]+[.][0-9]+[.][0-9]+" : "[0-9a-f]*:[0-9a-f:]*"
  by_gateway = "^(default|" ip "/[0-9]+) via " ip " dev eth0$"
  on_link = "^" ip "/[0-9]+ dev eth0 proto kernel " (is_ipv4 ? "scope link src " ip : "metric 256") "$"
  to_router = is_ipv4 ? " dev eth0 scope link" : " dev eth0"
  usual_rules = is_ipv4 ? 3 : 2
}
NR == 1 { for (i = 1; i < NF; i++) if ($i == "mtu") mtu = $(i + 1) + 0; next }
/^ / { if ($1 == "altname" && $2 == altname) is_named = 1; next }
/^[0-9]+:/ { rules++; next }
/^fe80::/ { next }
{
  sub(/ linkdown/, ""); sub(/ metric 1024/, ""); sub(/ pref medium/, "")
  own_mtu = $(NF - 1) == "mtu" ? $NF + 0 : 0
  sub(/( mtu [0-9]+)? *$/, "")
  if ($0 ~ "^" ip to_router "$") { if (router_route == "") router_route = $1; else own_routes++; next }
  if ($0 !~ by_gateway && $0 !~ on_link) { own_routes++; next }
  if ($1 == "default") { if (router == "") router = $3 }
  else if ($0 ~ on_link) subnets++
  else ranges++
  route[++count] = $0
  route_has[count] = own_mtu
  # flannel gives no route an MTU.
  if (own_mtu && !is_named && $1 != "default") own_routes++
  goes_to[$1] = 1
}

# Cilium limits packets by the default route, and takes any that fit the node's interfaces. The agent keeps only that route's MTU
# up to date, so flannel's routes to the subnet and to the cluster go. But a pod with routes or rules of its own, as for a VPN, may
# depend on them. The altname comes last: a route to a range that is there afterwards is the pod's own.
# The subnet's route stays until the commit. On flannel, the node would route between its pods without it, and its ICMP redirects
# would use up the rate that kube-router's refusals need.
function to_cilium(   i, is_plain, limit) {
  is_plain = ("default" in goes_to) && rules == usual_rules && !own_routes && subnets <= 1 && ranges <= (is_named ? 0 : 1)
  if (is_plain && is_committed && !has_router_route) print "route add " router to_router
  for (i = 1; i <= count; i++) {
    limit = route[i] ~ on_link ? link_mtu : route_mtu
    if (is_plain && (route[i] ~ on_link ? is_committed : route[i] !~ /^default/)) print "route delete " route[i]
    else if (!route_has[i] || route_has[i] > limit + 0) print "route change " route[i] " mtu " route_mtu
  }
  if (!is_ipv4) return
  if (mtu != link_mtu + 0) print "link set eth0 mtu " link_mtu
  if (!is_named) print "link property add dev eth0 altname " altname
}

function restore_subnet(options) {
  if (!has_router_route) return
  print "route add " range " dev eth0 proto kernel " (is_ipv4 ? "scope link src " address : "metric 256") options
  print "route delete " router " dev eth0"
}

function to_flannel(   i) {
  if (is_ipv4) print "link set eth0 mtu " link_mtu
  if (is_ipv4 && is_named) print "link property del dev eth0 altname " altname
  for (i = 1; i <= count; i++) if (route_has[i] >= route_mtu + 0) print "route change " route[i]
  restore_subnet("")
  if (!(cluster in goes_to)) print "route add " cluster " via " router " dev eth0"
  print "neigh flush dev eth0"
}

END {
  if (NR == 0) exit 1
  has_router_route = router_route != "" && router_route == router
  if (router_route != "" && !has_router_route) own_routes++
  if (to == "cilium") to_cilium()
  else if (to == "trial") restore_subnet(" mtu " route_mtu)
  else to_flannel()
}
