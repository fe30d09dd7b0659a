# Adds one look at kube-router's rules to the metrics. kube-router's counters start again at zero with each sync,
# those of Prometheus must not.
# Input: what this program printed last time, `before`, the lines of pod-names.awk and reject-counters.awk at that time, `now`, the lines of
# this time. `first` instead of earlier lines: nothing counts yet.

function series(namespace, pod,   random, hex, workload) {
  # Pods come and go. Their workloads stay: names without the random end, and without a hash or the minute of a CronJob.
  random = "[bcdfghjklmnpqrstvwxz2456789]"
  hex = "[0-9a-f]"
  if (sub("-" random random random random random "$", "", pod))
    sub("-(" random random random random random random random random "+|" hex hex hex hex hex hex hex hex "+)$", "", pod)
  workload = namespace "/" pod
  # One label for both: Prometheus may already have labels `namespace` and `pod`, those of node_exporter's pod.
  if (workload !~ /^[a-z0-9.-]+\/[a-z0-9.-]+$/ || !(name(workload) in refused) && known >= 200) workload = "other"
  return name(workload)
}
function name(workload) { return "cni_migrate_refused_packets_total{workload=\"" workload "\"}" }
function head(metric, type, help) { printf "# HELP %s %s\n# TYPE %s %s\n", metric, help, metric, type }

BEGIN { refused[name("other")] = 0 }
/^cni_migrate_refused_packets_total/ { if (!($1 in refused)) known++; refused[$1] = $2 }
/^cni_migrate_kube_router_syncs_total/ { syncs = $2 }
$1 == "first" { first = 1 }
$1 == "now" { now = 1 }
$1 == "G" && !now { generation[$2] = $3 }
$1 == "G" && now && !first && generation[$2] != $3 { synced = 1 }
$1 == "R" && !now { earlier[$2, $3] = $4 }
# kube-router has the chain of a pod a little longer than containerd has its file, so the earlier names count too.
$1 == "P" { namespaces[$2] = $3; names[$2] = $4 }
$1 == "R" && now {
  # A pod has one chain, also if it has two addresses.
  if (!seen[$3]++) pods++
  one = series(namespaces[$5], names[$5])
  if (!(one in refused)) { known++; refused[one] = 0 }
  # Each sync gives chains new names. A counter that became smaller was reset by another program.
  if (!first) refused[one] += $4 >= earlier[$2, $3] ? $4 - earlier[$2, $3] : $4
}
END {
  head("cni_migrate_refused_packets_total", "counter", "Packets that kube-router refused to or from the pods of a workload.")
  for (one in refused) printf "%s %.0f\n", one, refused[one]
  head("cni_migrate_kube_router_syncs_total", "counter", "How often kube-router was seen to have rewritten its rules.")
  printf "cni_migrate_kube_router_syncs_total %.0f\n", syncs + synced
  head("cni_migrate_kube_router_pods", "gauge", "Pods on this node that kube-router filters.")
  printf "cni_migrate_kube_router_pods %.0f\n", pods
}
