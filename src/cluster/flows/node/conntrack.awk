# Goes with table.awk. Reads the targets of our probes, and `conntrack -L`.

# conntrack forgets a connection 10 s after a reset, and all others later.
BEGIN {
  covered_s = 10
  MOST_FLOWS = 5000; MOST_UNANSWERED = 1000
  MOST_PORTS[1] = 100; MOST_PORTS[0] = 16
}

function pair_of(client, server, protocol, port) { return limited(client, server) " " limited(server, client) }

# What nobody answers has limits of its own, so that a port scan displaces nothing that works.
function takes_room(pair, protocol, port, front, answered) {
  if (flows >= MOST_FLOWS || ports[pair, answered] >= MOST_PORTS[answered] || (!answered && unanswered >= MOST_UNANSWERED)) { left_out++; return 0 }
  flows++; ports[pair, answered]++; unanswered += !answered
  return 1
}

# Whether a pod of this node other than the sender has a UDP socket on the port. Nothing answers from a group's address.
function is_heard(sender, port,   address, file, pid, line, column) {
  if (!has_read_sockets++) for (address in sandboxes) if (!index(address, ":")) {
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
  return (port in listener) && listener[port] != (sender in sandboxes ? sandboxes[sender] : "")
}
function listen(address, socket) {
  sub(/.*:/, "", socket)
  if (!(socket in listener)) listener[socket] = sandboxes[address]
  else if (listener[socket] != sandboxes[address]) listener[socket] = "several"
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
  # IGMP only manages groups, and a link-local address is no pod's.
  if ($2 == 2 || from ~ /^fe80:/) next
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
  add(client, server, in_family($2, from), port, front == to && front_port == port ? "-" : front ":" front_port, answered,
    addresses[4] != from && (kind[to] == "here" || kind[to] == "there"), now, now)
  next
}

# ID NETNS ADDRESS PORT KIND, with tabs
index($0, "\t") && split($0, words, "\t") >= 4 {
  sub(/.*\//, "", words[2])
  key = words[2] SUBSEP words[3] SUBSEP words[4]
  if (words[5] != "tcp" && words[5] != "wary") probed[key] = "whole"
  else if (!(key in probed)) probed[key] = "knock"
}
