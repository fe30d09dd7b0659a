# Adds what conntrack.awk or monitor.awk finds to a node's table of flows, and prints the new table:
#   record FIRST LAST BLIND LEFT_OUT       the first and last reading; seconds in which a flow can have been missed; entries beyond a limit
#   crowded                                flows that the baseline lacks were left out; LEFT_OUT does not count them
#   pod ADDRESS NAME SINCE SANDBOX NETNS   see pods.awk
#   own ADDRESS                            an address of the node in its pods' range
#   probed WORKLOAD PORT                   our probes have tried that port from there, or with `-` from the node
#   flow CLIENT SERVER PROTOCOL PORT FRONT ANSWERED MASQUERADED FIRST LAST
# PROTOCOL is a number, with `v6` behind it for IPv6. SERVER and PORT are those after a translation, FRONT those before it, `-`, or `!REASON` of a drop.
# `!REASON@RANGE` has the narrowest range of all policies in which the host outside lies. An end is `pod:NAMESPACE/WORKLOAD` on this node,
# `at:ADDRESS` of a node or another pod, `group:ADDRESS`, `net:NETWORK`, or `net:NETWORK:NAMESPACE/WORKLOAD` behind a pod.
# Reads flannel's subnet.env, the old table, new pods, `ip route` and `listed`. covered_s: how much of the time since the last reading this one covers.

BEGIN {
  MOST_NETWORKS = 200
  first = now
  for (i = split(nodes, words, " "); i > 0; i--) is_node[words[i]] = 1
  split(own, words, ","); own_in["a"] = words[1]; own_in["b"] = words[2]
}

function workload(name) { sub(suffix, "", name); return name }

# A /24, or of IPv6 a /48: what one customer gets.
function network_of(address,   byte, text) {
  if (split_bytes(address, byte) == 4) return byte[1] "." byte[2] "." byte[3] ".0/24"
  text = sprintf("%x:%x:%x", byte[1] * 256 + byte[2], byte[3] * 256 + byte[4], byte[5] * 256 + byte[6])
  sub(/(:0)+$/, "", text)
  return text "::/48"
}

# Sets kind[address]: here, there (pods), own, node, group or outside. Returns the end.
function end_of(address,   all, family, in_node, is_here, i, network) {
  if (address in ends) return ends[address]
  all = bits(address); family = substr(all, 1, 1)
  is_here = family in node_bits && index(all, node_bits[family]) == 1
  in_node = family in node_bits ? substr(all, length(node_bits[family]) + 1) : ""
  if (all ~ /^a1+$/ || (is_here && family == "a" && in_node !~ /0/)) { kind[address] = "group"; return ends[address] = "group:broadcast" }
  if (all ~ /^(a111|b11111111)/) { kind[address] = "group"; return ends[address] = "group:" address }
  if (family in cluster_bits && index(all, cluster_bits[family]) == 1) {
    # The first two addresses of a node's range are its own.
    if (is_here) kind[address] = in_node ~ /^0*.$/ || address in is_own ? "own" : "here"
    else kind[address] = in_node ~ /^0*.$/ ? "node" : "there"
    return ends[address] = (address in names) && kind[address] == "here" ? "pod:" workload(names[address]) : "at:" address
  }
  if (address == own_in[family] || address ~ /^127\./ || address == "::1") { kind[address] = "own"; return ends[address] = "at:" own_in[family] }
  if (address in is_node) { kind[address] = "node"; return ends[address] = "at:" address }
  kind[address] = "outside"
  network = network_of(address)
  for (i = 1; i <= routes; i++) if (index(all, route_bits[i]) == 1) { kind[address] = "here"; network = network ":" route_pod[i]; break }
  return ends[address] = "net:" network
}

# A busy server has clients everywhere. Beyond its limit, they count as one network.
function limited(end, other) {
  if (end !~ /^net:[^\/]*\/[24]/ || (other, end) in has_network) return end
  if (networks[other] < MOST_NETWORKS) { networks[other]++; has_network[other, end] = 1; return end }
  return everywhere(end)
}
function everywhere(end) {
  if (!sub(/^net:[0-9.]*\/24/, "net:0.0.0.0/0", end)) sub(/^net:[^\/]*\/48/, "net:::/0", end)
  return end
}

function in_family(protocol, address) { return index(address, ":") ? (protocol == 58 ? 1 : protocol) "v6" : protocol }

# The other program has pair_of and takes_room. FIRST of a drop is where its latest series began.
function add(client, server, protocol, port, front, answered, masqueraded, from, to,   pair, key) {
  pair = pair_of(client, server, protocol, port)
  key = pair " " protocol " " port " " front " " answered " " masqueraded
  if (!(key in firsts)) {
    if (!takes_room(pair, protocol, port, front, answered)) return
    firsts[key] = from
  } else if (front ~ /^!/ && to - lasts[key] > 90) firsts[key] = from
  lasts[key] = to
}

/^FLANNEL_(IPV6_)?(NETWORK|SUBNET)=/ {
  prefix = bits(substr($0, index($0, "=") + 1))
  if (/NETWORK=/) cluster_bits[substr(prefix, 1, 1)] = prefix; else node_bits[substr(prefix, 1, 1)] = prefix
}
$1 == "record" { first = $2; last = $3; blind = $4; left_out = $5 }
$1 == "crowded" { is_crowded = 1 }
$1 == "flow" { add($2, $3, $4, $5, $6, $7 + 0, $8, $9, $10) }
$2 == "via" && $1 != "default" && ($3 in names) {
  routes++; route_bits[routes] = bits($1); route_pod[routes] = workload(names[$3])
}
$1 == "listed" { is_listed = 1 }

END {
  if (!is_listed || !("a" in node_bits)) exit 1
  if (last && now - last > covered_s) blind += now - last - covered_s
  printf "record %s %s %.0f %.0f\n", first, now, blind, left_out
  if (is_crowded) print "crowded"
  print_pods()
  for (address in is_own) print "own", address
  for (key in tried) print "probed", key
  for (key in firsts) print "flow", key, firsts[key], lasts[key]
}
