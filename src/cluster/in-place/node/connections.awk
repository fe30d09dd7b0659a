# Works out how open TCP connections survive a switch. Reads lines that begin with their kind:
#   slot, service  cilium-dbg bpf lb list --frontends, and then the same without the option
#   cilium         cilium-dbg bpf ct list global
#   tracked        conntrack -L
# Writes into the folder `out`: for-cilium (commands of bpftool), before-switch, last-moment and at-switch (commands of conntrack).
# Goes with ../../host/address.awk. An end is ADDRESS:PORT or [ADDRESS]:PORT. A connection is its client and server, and the two as the server sees them: peer and backend.

function is_ipv6(end) { return index(end, "[") }
function end_of(address, number) { return (index(address, ":") ? "[" address "]" : address) ":" number }
function host(end) { sub(/:[0-9]*$/, "", end); gsub(/[][]/, "", end); return end }
function port(end) { sub(/.*:/, "", end); return end }
function bits_of(text) { if (!(text in known_bits)) known_bits[text] = bits(text); return known_bits[text] }
function within(end, cidr) { return cidr != "" && index(bits_of(host(end)), bits_of(cidr)) == 1 }
function range_of(end) { return is_ipv6(end) ? range6 : range }
function in_cluster(end) { return within(end, is_ipv6(end) ? cluster6 : cluster) }
# The first two addresses of a node's range are its own.
function is_node(end) { return within(end, range_of(end)) && substr(bits_of(host(end)), length(bits_of(range_of(end))) + 1) ~ /^0*.$/ }
function is_pod(end) { return within(end, range_of(end)) && !is_node(end) }
function value(word) { sub(/^[^=]*=/, "", word); return word }

function bytes_of(end,   byte, count, i, text) {
  count = split_bytes(host(end), byte)
  for (i = 1; i <= count; i++) text = text byte[i] " "
  return text
}
function big(n) { return int(n / 256) " " n % 256 }
function little(n, count,   text) {
  for (text = ""; count > 0; count--) { text = text " " n % 256; n = int(n / 256) }
  return text
}

# The two structs are those of bpf/lib/conntrack.h. ../try-release.sh tries whether a release still has them.
BEGIN {
  TCP = 6
  TUPLE_OUT = 0; TUPLE_IN = 1; TUPLE_SERVICE = 4
  SEEN_NON_SYN = 16
  SYN_PSH_ACK = 26
  # As long as Cilium's own entries last.
  LIFETIME_S = 8000
}
function ct_tuple(first, second, kind) {
  return bytes_of(first) bytes_of(second) big(port(second)) " " big(port(first)) " " TCP " " kind
}
function ct_entry(service, backend,   bytes) {
  bytes = little(0, 8) little(backend, 8)        # reserved0, backend_id
  bytes = bytes little(0, 8) little(0, 8)        # packets, bytes
  bytes = bytes little(now + LIFETIME_S, 4)      # lifetime
  bytes = bytes little(SEEN_NON_SYN, 2)          # the bit field
  bytes = bytes " " big(service) " " big(0)      # rev_nat_index, nat_port
  bytes = bytes " " SYN_PSH_ACK " " SYN_PSH_ACK  # tx_flags_seen, rx_flags_seen
  return bytes little(0, 12)                     # src_sec_id, last_tx_report, last_rx_report
}
function tell_cilium(first, second, kind, service, backend) {
  print "map update pinned /sys/fs/bpf/tc/globals/cilium_ct" (is_ipv6(first) ? 6 : 4) "_global key " ct_tuple(first, second, kind) \
    " value" ct_entry(service, backend) > (out "/for-cilium")
}

function insertion(client, server, peer, backend, mark) {
  return "-I -p tcp -s " host(client) " --sport " port(client) " -d " host(server) " --dport " port(server) \
    (peer == client ? "" : " --src-nat " peer) (backend == server ? "" : " --dst-nat " backend) \
    " --state ESTABLISHED -u SEEN_REPLY,ASSURED -t 86400 -m " (mark + 0)
}
# conntrack reads its whole table for each deletion, so one deletion serves many entries.
function replace(file, which, entry) {
  if (!((file, which) in deleted)) { deleted[file, which] = 1; deletions[file] = deletions[file] "-D -p tcp " which "\n" }
  insertions[file, ++count[file]] = entry
}
function of_pods(server) { return "--state ESTABLISHED -s " range_of(server) " -d " host(server) " --dport " port(server) }
# The Service through which Cilium sent a client to this backend. Without one: the backend.
function front_of(client, backend) {
  return (client, backend) in carried && (client, carried[client, backend]) in fronts ? fronts[client, carried[client, backend]] : backend
}
function write(file,   i) {
  if (count[file] == 0) return
  printf "%s", deletions[file] > (out "/" file)
  for (i = 1; i <= count[file]; i++) print insertions[file, i] > (out "/" file)
}

# slot 10.43.0.10:53/TCP (1)  BACKEND_ID …
$1 == "slot" { slots[$2, $3] = $4 }
# service 10.43.0.10:53/TCP (1)  10.42.0.5:53/TCP (SERVICE_ID) (1)
$1 == "service" && $2 ~ /\/TCP$/ && $3 != "(0)" && ($2, $3) in slots {
  id = slots[$2, $3]
  sub(/\/.*/, "", $2); sub(/\/.*/, "", $4); gsub(/[()]/, "", $5)
  services[$2] = $5
  backends[$4] = id
}

# cilium OUT 10.42.0.7:40000 -> 10.42.1.5:80 expires=… RxFlagsSeen=0x1a … [ SeenNonSyn ] RevNAT=7 …
$1 == "cilium" && !/Closing/ {
  # This list has no brackets.
  $3 = end_of(host($3), port($3)); $5 = end_of(host($5), port($5))
  for (i = 6; i <= NF; i++) if ($i ~ /^RevNAT=/) id = value($i)
  if ($2 == "SVC") fronts[$3, id] = $5
  # Only with packets in both directions: a policy may have dropped the first one.
  else if (!/FlagsSeen=0x00/ && ($2 == "OUT" || !(($3, $5) in carried))) carried[$3, $5] = id
}

# tracked tcp 6 86399 ESTABLISHED src= dst= sport= dport= src= dst= sport= dport= [ASSURED] mark=0 use=1
$1 == "tracked" {
  fields = mark = 0
  for (i = 6; i <= NF; i++) {
    if ($i ~ /^(src|dst|sport|dport)=/) field[++fields] = value($i)
    if ($i ~ /^mark=/) mark = value($i)
  }
  client = end_of(field[1], field[3]); server = end_of(field[2], field[4])
  backend = end_of(field[5], field[7]); peer = end_of(field[6], field[8])
  known[client, server] = known[peer, backend] = 1
  if ($5 != "ESTABLISHED" || !/ASSURED/ || /zone/) next

  # The kernel drops a masqueraded entry when its route takes another interface. One that was inserted stays.
  if (peer != client && in_cluster(backend)) {
    which = "--state ESTABLISHED --src-nat " host(peer) (is_node(peer) ? "" : " -r " host(backend))
    # conntrack compares the address of --src-nat only for IPv4.
    if (is_ipv6(peer)) which = which " -q " host(peer)
    replace("before-switch", which, insertion(client, server, peer, backend, mark))
  }

  # Cilium translates a Service's address before conntrack sees it. It still sees packets to a backend that is no pod, and
  # without a tunnel those to other nodes' pods.
  leaves = is_pod(client) && (!in_cluster(backend) || (flannel_link == "-" && !within(backend, range_of(backend))))
  if (to == "cilium") {
    is_served = is_pod(client) && (server in services) && (backend in backends) && host(backend) != host(client)
    if (is_served) tell_cilium(server, client, TUPLE_SERVICE, services[server], backends[backend])
    if (is_pod(client)) tell_cilium(client, is_served ? backend : server, TUPLE_OUT, is_served ? services[server] : 0, 0)
    if (is_pod(backend)) tell_cilium(peer, backend, TUPLE_IN, 0, 0)
    # Only after the switch: until then the pod must get its answers from the Service's address.
    if (is_served && leaves) is_front[server] = 1
    if (is_pod(client)) made[client, server] = insertion(client, is_served && leaves ? backend : server, peer, backend, mark)
  } else if (leaves) {
    leaving[client, server] = insertion(client, front_of(client, server), peer, backend, mark)
    if (front_of(client, server) != server) is_backend[server] = 1
  }
}

END {
  for (pair in made) {
    split(pair, ends, SUBSEP)
    if (ends[2] in is_front) replace("at-switch", of_pods(ends[2]), made[pair])
  }
  for (pair in leaving) {
    split(pair, ends, SUBSEP)
    # From then until the switch, what Cilium has translated is dropped. Any later, the pod would reset the answers.
    if (ends[2] in is_backend) replace(in_cluster(ends[2]) ? "last-moment" : "before-switch", of_pods(ends[2]), leaving[pair])
  }
  # Those through a Service first: Cilium may know a connection in both directions, and only one can be inserted.
  for (pass = 1; pass <= 2; pass++) for (pair in carried) {
    split(pair, ends, SUBSEP)
    client = ends[1]; backend = ends[2]; server = front_of(client, backend)
    if ((pass == 1) == (server == backend) || !in_cluster(client) || !in_cluster(backend)) continue
    if (pair in known || (backend, client) in known || (client, server) in known) continue
    known[pair] = 1
    insertions["before-switch", ++count["before-switch"]] = insertion(client, server, client, backend, 0)
  }
  write("before-switch")
  write("last-moment")
  write("at-switch")
}
