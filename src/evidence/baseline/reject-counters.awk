# Reduces one rule set's filter table with counters, as iptables-save prints it, to what the reject sampler needs.
# `set`: the rule set's name. Prints nothing for a table without kube-router's chains, otherwise
#   G SET GENERATION                 changes with every sync: the least and the greatest chain name, and their number
#   R SET CHAIN COUNT NAMESPACE POD  packets that a pod's chain rejected. With `all`, also if there were none
#   M|D|E SET CHAIN NAMESPACE POD    a pod's chain is in use and leads to no policy's chain (M), or to one without
#                                    rules: the default chain (D), which always has one, or another (E)
#   L SET                            policies' chains have a rule that logs. Since K3s 1.22 even a chain that allows
#                                    nothing has one; without it an empty chain may be correct
# Exit code 1: the table is cut off. 75: it has a chain twice.

function pod_of(line,   words) {
  line = substr(line, index(line, "POD name:") + 9)
  split(line, words, /[ "]+/)
  return words[3] " " words[1]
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
  chain = $3
  if (match($0, / -j KUBE-NWPLCY-[A-Z2-7]+$/)) {
    target = substr($0, RSTART + 4)
    if (target != "KUBE-NWPLCY-COMMON") targets[chain] = targets[chain] " " target
  } else if (/ -j REJECT/) {
    refused[chain] += substr($1, 2) + 0
    if (/POD name:/) pod[chain] = pod_of($0)
  } else if (/ POD name:/ && !(chain in pod)) pod[chain] = pod_of($0)
  next
}
/^\[[0-9:]*\] -A KUBE-ROUTER-/ { if (match($0, / -j KUBE-POD-FW-[A-Z2-7]+$/)) linked[substr($0, RSTART + 4)] = 1; next }
/^\*/ { begun = 1 }
/^COMMIT/ { complete = 1 }
END {
  if (begun && !complete) exit 1
  if (torn) exit 75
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
