# Goes with table.awk. Reads the lines of ../watch-list.ts, the targets of our probes, `ip -o address`, `ip -o link`, and `cilium-dbg monitor`:
#   -> endpoint 7 flow 0x1 , identity 1->2 state reply ifindex lxc0 orig-ip 10.42.0.9: 10.43.0.9:80 -> 10.42.1.5:4000 tcp SYN, ACK
#   xx drop (Policy denied) flow 0x1 to endpoint 7, ifindex 9, file bpf_lxc.c:1, , identity 1->2: 10.42.1.5:4000 -> 10.42.0.9:80 tcp SYN
# It names no protocol but these. All others count as 0.

BEGIN { numbers["icmp"] = 1; numbers["igmp"] = 2; numbers["tcp"] = 6; numbers["udp"] = 17; numbers["sctp"] = 132 }
BEGIN {
  MOST["known", 1] = 5000; MOST["known", 0] = MOST["new", 1] = MOST["new", 0] = 1000
  MOST_DROPS["known"] = 250; MOST_DROPS["new"] = 100
  FORGED = "!Invalid_source_ip"
}

# An end as the list has it.
function listed_end(end) { return end ~ /^at:/ ? "at" : match(end, /^net:[^\/]*\/[0-9]+/) ? substr(end, 1, RLENGTH) : end }
function pod_behind(end) { return match(end, /^net:[^\/]*\/[0-9]+:/) ? substr(end, RLENGTH + 1) : "" }
function is_known(client, server, protocol, port) { return (listed_end(client), listed_end(server), protocol, port) in known }

# By the baseline's networks, so that nobody can push one of them out.
function pair_of(client, server, protocol, port) {
  if (is_known(client, server, protocol, port)) return client " " server
  if (is_known(everywhere(client), server, protocol, port)) return everywhere(client) " " server
  if (is_known(client, everywhere(server), protocol, port)) return client " " everywhere(server)
  return limited(client, server) " " limited(server, client)
}

# What worked on flannel has room that nothing else can take. Of the drops, each such flow has a share, and so has each sender of others.
function takes_room(pair, protocol, port, front, answered,   end, forger, room, share) {
  split(pair, end, " ")
  if (front == FORGED) forger = pod_behind(pod_behind(end[1]) != "" ? end[1] : end[2])
  if (is_known(end[1], end[2], protocol, port) && (forger == "" || forger in is_router)) {
    room = "known"; share = listed_end(end[1]) " " listed_end(end[2]) " " protocol " " port
  } else { room = "new"; share = forger != "" ? forger : end[1] ~ /^net:/ ? "outside" : end[1] }
  if (rows[room, answered] < MOST[room, answered] && (answered || drops[share]++ < MOST_DROPS[room])) return ++rows[room, answered]
  if (room == "known") left_out++; else is_crowded = 1
  return 0
}

# Hosts of one network differ in what the policies allow them, and no host's address is kept.
function range_of(address,   all) {
  if (address in ranges_of) return ranges_of[address]
  for (all = bits(address); all != "" && !(all in ranges); all = substr(all, 1, length(all) - 1));
  return ranges_of[address] = all != "" ? ranges[all] : index(address, ":") ? "::/0" : "0.0.0.0/0"
}

# The source is whatever the pod wrote, but the interface is its own. `-/-`: it has ended.
function forged_end(address,   netns) {
  netns = match($0, / ifindex [0-9]+/) ? netns_at[substr($0, RSTART + 9, RLENGTH - 9)] : ""
  return "net:" network_of(address) ":" (netns in pod_in ? workload(pod_in[netns]) : "-/-")
}

# Sets part[1] and part[2] to the address and the port of `ADDRESS`, `ADDRESS:PORT` or `[ADDRESS]:PORT`.
function read_end(text, part) {
  if (text ~ /^[0-9]+\.[0-9.]+(:[0-9]+)?$/) return split(text, part, ":")
  if (own_in["b"] == "" || text ~ /^\[?(fe80:|::)/) return 0
  if (text ~ /^[0-9a-f]+:[0-9a-f:]+$/) return split(text, part, " ")
  return text ~ /^\[[0-9a-f:]+\]:[0-9]+$/ && sub(/\]:/, " ", text) && split(substr(text, 2), part, " ")
}

# Sets the packet's ends, its protocol, and `origin`: its source before a translation.
function read_packet(   i, part) {
  for (i = 3; i < NF && $i != "->"; i++);
  if (!read_end($(i - 1), part)) return 0
  from = part[1]; from_port = part[2] + 0
  if (!read_end($(i + 1), part)) return 0
  to = part[1]; to_port = part[2] + 0
  protocol = ($(i + 2) in numbers) ? numbers[$(i + 2)] : 0
  origin = $(i - 3) == "orig-ip" && $(i - 2) ~ /^[1-9a-f][0-9a-f.:]+:$/ ? substr($(i - 2), 1, length($(i - 2)) - 1) : from
  return protocol != 2 && (protocol != 1 || $(i + 3) ~ /^Echo/)
}

function count(client_address, server_address, port, reason,   client, server) {
  client = end_of(client_address); server = end_of(server_address)
  if (reason == FORGED) { if (client_address == from) client = forged_end(from); else server = forged_end(from) }
  else if (kind[client_address] !~ /here/ && kind[server_address] !~ /here/) return
  else if (reason != "-" && (client ~ /^net:/ || server ~ /^net:/)) reason = reason "@" range_of(client ~ /^net:/ ? client_address : server_address)
  # The client's node sees the answer too, and knows the client.
  if (reason == "-" && kind[client_address] == "there") return
  add(client, server, in_family(protocol, client_address), port, reason, reason == "-", 0, now, now)
}

function note_tried(key) { if (!(key in tried) && tries++ < 1000) tried[key] = 1 }

$1 == "->" {
  if (/ RST/ || !read_packet()) next
  # An answer through a Service has the Service's port. The question had the server's.
  if (!index($0, " state reply ")) asked[from, from_port, to] = to_port
  else if ($2 != "endpoint") count(to, from, from_port, "-")
  else count(to, origin, (to, to_port, origin) in asked ? asked[to, to_port, origin] : from_port, "-")
  next
}

$1 == "xx" && $2 == "drop" {
  # Nobody gets a packet to a pod that has ended, or to a Service without pods. Nor does a connection that ends need its last ones.
  if (/\((Stale or unroutable IP|Service backend not found)/ || / (RST|FIN)/ || !read_packet()) next
  reason = substr($0, 10, index($0, ") flow ") - 10)
  gsub(/[^A-Za-z0-9]+/, "_", reason)
  reason = "!" substr(reason, 1, 60)
  end_of(from)
  # No policy judges the answer to a pod's question, so this one had no question.
  is_unasked = kind[from] == "outside" && reason ~ /^!Policy_denied/
  if (is_unasked && / (SYN, ACK|EchoReply)/) next
  if (/ (SYN, ACK|EchoReply)/ || (!is_unasked && !/ SYN/ && !((protocol "/" to_port) in worked) && (protocol "/" from_port) in worked))
    count(to, from, from_port, reason)
  # Of a connection that is open, nothing else tells which end is the server.
  else if (protocol != 6 || / SYN/ || (protocol "/" to_port) in worked) count(from, to, to_port, reason)
  next
}

# ID NETNS ADDRESS PORT, with tabs. Another node may drop the probe, so the operator leaves it out.
index($0, "\t") && split($0, words, "\t") >= 4 && words[4] ~ /^[0-9]+$/ {
  sub(/.*\//, "", words[2])
  if (words[2] == "-") note_tried("- " words[4])
  else if (words[2] in pod_in) note_tried(workload(pod_in[words[2]]) " " words[4])
}
$1 == "pod" { pod_in[$6] = $3 }
$1 == "probed" { note_tried($2 " " $3) }
$1 == "missed" || /^CPU [0-9]+: Lost / { covered_s = 0 }
$1 == "worked" { known[$2, $3, $4, $5] = worked[($4 + 0) "/" $5] = 1 }
$1 == "router" { is_router[$2] = 1 }
$1 == "range" { ranges[bits($2)] = $2 }
$1 ~ /^[0-9]+:$/ && match($0, / link-netns [^ \\]+/) { netns_at[$1 + 0] = substr($0, RSTART + 12, RLENGTH - 12) }
$2 == "cilium_host" && $3 ~ /^inet/ && $4 !~ /^fe80:/ { is_own[substr($4, 1, index($4 "/", "/") - 1)] = 1 }
