# Adds what conntrack.awk or monitor.awk finds to a node's table of flows, and prints the new table:
#   record FIRST LAST BLIND LEFT_OUT       the first and last reading; seconds in which a flow can have been missed; entries beyond a limit
#   pod ADDRESS NAME SINCE SANDBOX NETNS   the last pod that had each address
#   own ADDRESS                            an address of the node in its pods' range
#   probed WORKLOAD PORT                   our probes have tried that port from there, or with `-` from the node
#   flow CLIENT SERVER PROTOCOL PORT FRONT ANSWERED MASQUERADED FIRST LAST
# SERVER and PORT are those after a translation, FRONT those before it, `-`, or `!REASON` of a drop. An end is `pod:NAMESPACE/WORKLOAD` on this node,
# `at:ADDRESS` of a node or another pod, `group:ADDRESS`, `net:NETWORK`, or `net:NETWORK:NAMESPACE/WORKLOAD` behind a pod.
# Reads flannel's subnet.env, the old table, new pods, `ip route` and `listed`. covered_s: how much of the time since the last reading this one covers.

BEGIN {
  MOST_FLOWS = 5000; MOST_UNANSWERED = 1000; MOST_NETWORKS = 200
  MOST_PORTS[1] = 100; MOST_PORTS[0] = 16
  first = now
  for (i = split(nodes, words, " "); i > 0; i--) is_node[words[i]] = 1
}

function number(address,   part) { split(address, part, "."); return ((part[1] * 256 + part[2]) * 256 + part[3]) * 256 + part[4] }
function size_of(cidr,   part, size) {
  if (split(cidr, part, "/") < 2) return 1
  for (size = 1; part[2]++ < 32;) size *= 2
  return size
}
function start_of(cidr,   n) { n = number(substr(cidr, 1, index(cidr "/", "/") - 1)); return n - n % size_of(cidr) }
function workload(name) { sub(suffix, "", name); return name }

# Sets kind[address]: here, there (pods), own, node, group or outside. Returns the end.
function end_of(address,   n, offset, i, network) {
  if (address in ends) return ends[address]
  n = number(address)
  offset = n % node_size
  if (address == "255.255.255.255" || n == node_start + node_size - 1) { kind[address] = "group"; return ends[address] = "group:broadcast" }
  if (n >= 3758096384) { kind[address] = "group"; return ends[address] = "group:" address }
  if (n >= cluster_start && n < cluster_start + cluster_size) {
    # The first two addresses of a node's range are its own.
    if (n - offset == node_start) kind[address] = offset < 2 || address in is_own ? "own" : "here"
    else kind[address] = offset < 2 ? "node" : "there"
    return ends[address] = (address in names) && kind[address] == "here" ? "pod:" workload(names[address]) : "at:" address
  }
  if (address == own || address ~ /^127\./) { kind[address] = "own"; return ends[address] = "at:" own }
  if (address in is_node) { kind[address] = "node"; return ends[address] = "at:" address }
  kind[address] = "outside"
  network = address
  sub(/[0-9]+$/, "0/24", network)
  for (i = 1; i <= routes; i++)
    if (n >= route_start[i] && n < route_start[i] + route_size[i]) { kind[address] = "here"; network = network ":" route_pod[i]; break }
  return ends[address] = "net:" network
}

# A busy server has clients everywhere. Beyond its limit, they count as one network.
function limited(end, other,   part) {
  if (end !~ /^net:.*\/24/ || (other, end) in has_network) return end
  if (networks[other] < MOST_NETWORKS) { networks[other]++; has_network[other, end] = 1; return end }
  return split(end, part, ":") == 3 ? "net:0.0.0.0/0:" part[3] : "net:0.0.0.0/0"
}

# What nobody answers has limits of its own, so that a port scan displaces nothing that works, or has worked.
# FIRST of a drop is where its latest series began.
function add(client, server, protocol, port, front, answered, masqueraded, from, to,   pair, key, is_sure) {
  is_sure = answered || (protocol "/" port) in worked
  pair = limited(client, server) " " limited(server, client)
  key = pair " " protocol " " port " " front " " answered " " masqueraded
  if (!(key in firsts)) {
    if (flows >= MOST_FLOWS || ports[pair, is_sure] >= MOST_PORTS[is_sure] || (!is_sure && unanswered >= MOST_UNANSWERED)) { left_out++; return }
    flows++; ports[pair, is_sure]++; unanswered += !is_sure
    firsts[key] = from
  } else if (front ~ /^!/ && to - lasts[key] > 90) firsts[key] = from
  lasts[key] = to
}

/^FLANNEL_NETWORK=/ { cluster_start = start_of(substr($0, 17)); cluster_size = size_of($0) }
/^FLANNEL_SUBNET=/ { node_start = start_of(substr($0, 16)); node_size = size_of($0) }
$1 == "record" { first = $2; last = $3; blind = $4; left_out = $5 }
$1 == "pod" && sandboxes[$2] != $5 { pods[$2] = $0; names[$2] = $3; sandboxes[$2] = $5; namespaces[$2] = $6 }
$1 == "flow" { add($2, $3, $4, $5, $6, $7 + 0, $8, $9, $10) }
$2 == "via" && $1 != "default" && ($3 in names) {
  routes++; route_start[routes] = start_of($1); route_size[routes] = size_of($1); route_pod[routes] = workload(names[$3])
}
$1 == "listed" { is_listed = 1 }

END {
  if (!is_listed || !node_size) exit 1
  if (last && now - last > covered_s) blind += now - last - covered_s
  printf "record %s %s %.0f %.0f\n", first, now, blind, left_out
  for (address in pods) print pods[address]
  for (address in is_own) print "own", address
  for (key in tried) print "probed", key
  for (key in firsts) print "flow", key, firsts[key], lasts[key]
}
