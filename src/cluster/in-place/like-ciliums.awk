# Reads what `ip` prints in a pod for one `family`: `link show eth0`, `route show` and `rule show`. Ends with 0 if the pod's end is
# as Cilium's own, with the MTUs `link_mtu` and `route_mtu`. node-program/internal/pods/routes.go makes it so, and has the reasons.

BEGIN {
  is_ipv4 = family == 4
  ip = is_ipv4 ? "[0-9]+[.][0-9]+[.][0-9]+[.][0-9]+" : "[0-9a-f]*:[0-9a-f:]*"
}
NR == 1 { for (i = 1; i < NF; i++) if ($i == "mtu") mtu = $(i + 1) + 0; next }
/^ / { if ($1 == "altname" && $2 == "cilium_cni:eth0") is_named = 1; next }
/^[0-9]+:\t/ { rules++; next }
/^fe80::/ { next }
{
  sub(/ linkdown/, ""); sub(/ metric 1024/, ""); sub(/ pref medium/, "")
  own_mtu = $(NF - 1) == "mtu" ? $NF + 0 : 0
  sub(/( mtu [0-9]+)? *$/, "")
  if ($0 ~ "^" ip " dev eth0" (is_ipv4 ? " scope link" : "") "$") { hosts++; host = $1; next }
  is_subnet = $0 ~ "^" ip "/[0-9]+ dev eth0 proto kernel " (is_ipv4 ? "scope link src " ip : "metric 256") "$"
  if (!is_subnet && $0 !~ "^(default|" ip "/[0-9]+) via " ip " dev eth0$") { others++; next }
  if (!own_mtu || own_mtu > (is_subnet ? link_mtu : route_mtu) + 0) is_too_wide = 1
  if (is_subnet) subnets++
  else if ($1 != "default") others++
  else if (router == "") router = $3
}
END {
  is_plain = router != "" && rules == (is_ipv4 ? 3 : 2) && !others && subnets <= 1 && hosts == (host == router)
  exit !is_named || mtu != link_mtu + 0 || is_too_wide || (is_plain && is_committed && (subnets || !hosts))
}
