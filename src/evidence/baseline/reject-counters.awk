# Reduces one rule set's filter table with counters, as iptables-save prints it, to what the reject sampler and `watch` need.
# It goes by chains, addresses and jumps: the comments differ between releases of kube-router.
# `set`: the rule set's name. Prints nothing for a table without kube-router's chains, otherwise
#   G SET GENERATION           changes with every sync: the least and the greatest chain name, and their number
#   R SET CHAIN COUNT ADDRESS  packets that a pod's chain rejected. With `all`, also if there were none
#   M|D|E SET CHAIN ADDRESS    a pod's chain is in use and leads to no policy's chain (M), or to one without
#                              rules: the default chain (D), which always has one, or another (E)
#   L SET                      policies' chains have a rule that logs. Since K3s 1.22 even a chain that allows
#                              nothing has one; without it an empty chain may be correct
# Exit code 1: the table is cut off. 65: kube-router's rules have an unknown form. 75: the table has a chain twice.

# Sets `chain`, `target` and `address` from this rule.
function read_rule() {
  gsub(/\\./, "")
  gsub(/"[^"]*"/, "")
  chain = $3
  target = match($0, / -[jg] [^ ]+/) ? substr($0, RSTART + 4, RLENGTH - 4) : ""
  address = match($0, / -[sd] [0-9a-f.:]+\//) ? substr($0, RSTART + 4, RLENGTH - 5) : ""
}
/^:/ && listed[$1]++ { torn = 1 }
/^:KUBE-(POD-FW|NWPLCY)-/ {
  name = substr($1, 2)
  if (name ~ /^KUBE-NWPLCY-(DEFAULT|COMMON|TAIL)$/) next
  chains++
  if (least == "" || name < least) least = name
  if (name > greatest) greatest = name
  next
}
/^\[[0-9:]*\] -A KUBE-NWPLCY-/ {
  rest = substr($0, index($0, "] -A ") + 5)
  filled[substr(rest, 1, index(rest, " ") - 1)] = 1
  if (!logs && / -j NFLOG/) logs = 1
  next
}
/^\[[0-9:]*\] -A KUBE-POD-FW-/ {
  read_rule()
  if (address != "") pod[chain] = address
  if (target == "REJECT") refused[chain] += substr($1, 2) + 0
  else if (target ~ /^KUBE-NWPLCY-/ && target != "KUBE-NWPLCY-COMMON") targets[chain] = targets[chain] " " target
  next
}
/^\[[0-9:]*\] -A KUBE-ROUTER-(INPUT|FORWARD|OUTPUT) / {
  read_rule()
  if (target ~ /^KUBE-POD-FW-/) {
    linked[target] = 1
    if (address != "") pod[target] = address
  } else if (target !~ /^(RETURN|ACCEPT|KUBE-NWPLCY-TAIL)$/) unknown = 1
  next
}
/^\*/ { begun = 1 }
/^COMMIT/ { complete = 1 }
END {
  if (begun && !complete) exit 1
  if (torn) exit 75
  for (chain in linked) if (!(chain in refused) || !(chain in pod)) unknown = 1
  if (unknown) exit 65
  if (chains == 0) exit 0
  print "G", set, least "/" greatest "/" chains
  if (logs) print "L", set
  for (chain in refused) {
    if (!(chain in pod)) continue
    if (refused[chain] > 0 || all) printf "R %s %s %.0f %s\n", set, chain, refused[chain], pod[chain]
    if (!(chain in linked)) continue
    if (!(chain in targets)) print "M", set, chain, pod[chain]
    else {
      split(targets[chain], each, " ")
      empty = ""
      for (i in each) if (!(each[i] in filled)) empty = each[i] == "KUBE-NWPLCY-DEFAULT" || empty == "D" ? "D" : "E"
      if (empty != "") print empty, set, chain, pod[chain]
    }
  }
}
