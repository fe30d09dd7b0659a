# Goes with table.awk. Reads `worked PROTOCOL/PORT` of what was answered on flannel, the targets of our probes, `ip -o address`, and `cilium-dbg monitor`:
#   -> endpoint 7 flow 0x1 , identity 1->2 state reply ifindex lxc0 orig-ip 10.42.0.9: 10.43.0.9:80 -> 10.42.1.5:4000 tcp SYN, ACK
#   xx drop (Policy denied) flow 0x1 to endpoint 7, ifindex 9, file bpf_lxc.c:1, , identity 1->2: 10.42.1.5:4000 -> 10.42.0.9:80 tcp SYN
# It names no protocol but these. All others count as 0.

BEGIN { numbers["icmp"] = 1; numbers["igmp"] = 2; numbers["tcp"] = 6; numbers["udp"] = 17; numbers["sctp"] = 132 }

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
  if (kind[client_address] !~ /here/ && kind[server_address] !~ /here/) return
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
  if (/ (SYN, ACK|EchoReply)/ || (!/ SYN/ && !((protocol "/" to_port) in worked) && (protocol "/" from_port) in worked))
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
$1 == "worked" { worked[$2] = 1 }
$2 == "cilium_host" && $3 ~ /^inet/ && $4 !~ /^fe80:/ { is_own[substr($4, 1, index($4 "/", "/") - 1)] = 1 }
