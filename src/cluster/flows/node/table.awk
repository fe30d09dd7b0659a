# Adds one listing of conntrack to a node's table of flows, and prints the new table:
#   record FIRST LAST BLIND LEFT_OUT       the first and last reading; seconds in which a flow can have been missed; entries beyond a limit
#   pod ADDRESS NAME SINCE SANDBOX NETNS   the last pod that had each address
#   flow CLIENT SERVER PROTOCOL PORT FRONT ANSWERED MASQUERADED FIRST LAST
# SERVER and PORT are those after a translation, FRONT those before it, or `-`. An end is `pod:NAMESPACE/WORKLOAD` on this node,
# `at:ADDRESS` of a node or another pod, `group:ADDRESS`, `net:NETWORK`, or `net:NETWORK:NAMESPACE/WORKLOAD` behind a pod.
# Reads flannel's subnet.env, the old table, new pods, the targets of our probes, `ip route`, `conntrack -L` and `listed`.

BEGIN {
  MOST_FLOWS = 5000; MOST_UNANSWERED = 1000; MOST_NETWORKS = 200
  MOST_PORTS[1] = 100; MOST_PORTS[0] = 16
  # conntrack forgets a connection 10 s after a reset, and all others later.
  REMEMBERED_S = 10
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
    if (n - offset == node_start) kind[address] = offset < 2 ? "own" : "here"
    else kind[address] = offset < 2 ? "node" : "there"
    return ends[address] = (address in names) ? "pod:" workload(names[address]) : "at:" address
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

# Whether a pod of this node other than the sender has a UDP socket on the port. Nothing answers from a group's address.
function is_heard(sender, port,   address, file, pid, line, column) {
  if (!has_read_sockets++) for (address in sandboxes) {
    file = "/run/k3s/containerd/io.containerd.runtime.v2.task/k8s.io/" sandboxes[address] "/init.pid"
    if ((getline pid < file) <= 0) continue
    close(file)
    file = "/proc/" (pid + 0) "/net/udp"
    while ((getline line < file) > 0) { split(line, column, " "); listen(address, column[2]) }
    close(file)
    file = file "6"
    while ((getline line < file) > 0) { split(line, column, " "); listen(address, column[2]) }
    close(file)
  }
  port = sprintf("%04X", port)
  return (port in listener) && listener[port] != sender
}
function listen(address, socket) {
  sub(/.*:/, "", socket)
  if (!(socket in listener)) listener[socket] = address
  else if (listener[socket] != address) listener[socket] = "several"
}

# A busy server has clients everywhere. Beyond its limit, they count as one network.
function limited(end, other,   part) {
  if (end !~ /^net:.*\/24/ || (other, end) in has_network) return end
  if (networks[other] < MOST_NETWORKS) { networks[other]++; has_network[other, end] = 1; return end }
  return split(end, part, ":") == 3 ? "net:0.0.0.0/0:" part[3] : "net:0.0.0.0/0"
}

# What nobody answers has limits of its own, so that a port scan displaces nothing that works.
function add(client, server, protocol, port, front, answered, masqueraded, from, to,   pair, key) {
  pair = limited(client, server) " " limited(server, client)
  key = pair " " protocol " " port " " front " " answered " " masqueraded
  if (!(key in firsts)) {
    if (flows >= MOST_FLOWS || ports[pair, answered] >= MOST_PORTS[answered] || (!answered && unanswered >= MOST_UNANSWERED)) { left_out++; return }
    flows++; ports[pair, answered]++; unanswered += !answered
    firsts[key] = from
  }
  lasts[key] = to
}

# tcp 6 86399 ESTABLISHED src= dst= sport= dport= [UNREPLIED] src= dst= sport= dport= [ASSURED] mark=0 use=1
$2 ~ /^[0-9]+$/ && index($0, " src=") {
  seen = port = front_port = 0
  for (i = 4; i <= NF && seen < 4; i++) {
    word = substr($i, 1, 4)
    if (word == "src=") { addresses[++seen] = substr($i, 5); addresses[++seen] = substr($(++i), 5) }
    else if (word == "dpor") front_port = substr($i, 7)
  }
  if (substr($i, 1, 6) == "sport=") port = substr($i, 7)
  from = addresses[1]; front = addresses[2]; to = addresses[3]
  # IGMP only manages groups.
  if (index(from, ":") || $2 == 2) next
  client = end_of(from); server = end_of(to)
  # The client's node records a flow, because it knows the client.
  if (kind[from] == "there" || kind[from] == "node") next
  if (kind[from] != "here" && kind[to] != "here" && kind[to] != "there") next

  answered = !index($0, "[UNREPLIED]")
  # A handshake that was not finished is one of our knocks, or will be seen again.
  if ($2 == 6 && answered && !index($0, "[ASSURED]")) next
  key = (kind[from] == "own" ? "-" : (from in namespaces) ? namespaces[from] : "") SUBSEP front SUBSEP front_port
  if (key in probed && (probed[key] == "whole" || !answered)) next
  if (kind[to] == "group") answered = $2 == 17 && is_heard(from, port)
  add(client, server, $2, port, front == to && front_port == port ? "-" : front ":" front_port, answered,
    addresses[4] != from && (kind[to] == "here" || kind[to] == "there"), now, now)
  next
}

/^FLANNEL_NETWORK=/ { cluster_start = start_of(substr($0, 17)); cluster_size = size_of($0) }
/^FLANNEL_SUBNET=/ { node_start = start_of(substr($0, 16)); node_size = size_of($0) }
$1 == "record" { first = $2; last = $3; blind = $4; left_out = $5 }
$1 == "pod" && sandboxes[$2] != $5 { pods[$2] = $0; names[$2] = $3; sandboxes[$2] = $5; namespaces[$2] = $6 }
$1 == "flow" { add($2, $3, $4, $5, $6, $7 + 0, $8, $9, $10) }
# ID NETNS ADDRESS PORT KIND, with tabs
index($0, "\t") && split($0, words, "\t") >= 4 {
  sub(/.*\//, "", words[2])
  key = words[2] SUBSEP words[3] SUBSEP words[4]
  if (words[5] != "tcp" && words[5] != "wary") probed[key] = "whole"
  else if (!(key in probed)) probed[key] = "knock"
}
$2 == "via" && $1 != "default" && ($3 in names) {
  routes++; route_start[routes] = start_of($1); route_size[routes] = size_of($1); route_pod[routes] = workload(names[$3])
}
$1 == "listed" { is_listed = 1 }

END {
  if (!is_listed || !node_size) exit 1
  if (last && now - last > REMEMBERED_S) blind += now - last - REMEMBERED_S
  printf "record %s %s %.0f %.0f\n", first, now, blind, left_out
  for (address in pods) print pods[address]
  for (key in firsts) print "flow", key, firsts[key], lasts[key]
}
