import { namespace } from './manifests.ts'

const warning = { severity: 'warning' } as const

/**
 * All are about one node, which Prometheus names in the label `instance`. Where an alert looks back for a day, it ignores the other
 * labels: with kube-prometheus-stack, the pod of node_exporter is one, and it may be another since.
 */
export const alerts = [
  {
    alert: 'KubeRouterRefusesAllowedPackets',
    expr: `increase(cni_migrate_refused_packets_total{workload="${namespace}/connections"}[1h]) > 0`,
    labels: warning,
    annotations: {
      summary: 'kube-router refuses allowed connections on {{ $labels.instance }}',
      description:
        'kube-router refused {{ $value | humanize }} packets in an hour from a test pod whose policy allows all its traffic. Other pods that a policy selects are refused too. To find the cause: migrate diagnose',
    },
  },
  {
    alert: 'PodConnectionsFail',
    expr: 'increase(cni_migrate_failed_connections_total[15m]) / increase(cni_migrate_connections_total[15m]) > 0.01',
    for: '5m',
    labels: warning,
    annotations: {
      summary: 'Pods on {{ $labels.instance }} cannot always connect',
      description:
        "{{ $value | humanizePercentage }} of new connections to the cluster's DNS fail. Look at CoreDNS, then run: migrate diagnose",
    },
  },
  {
    alert: 'XtablesLockHeld',
    expr: 'increase(cni_migrate_xtables_lock_wait_seconds_total[15m]) > 60',
    labels: warning,
    annotations: {
      summary: 'Programs wait for the xtables lock on {{ $labels.instance }}',
      description:
        'Programs waited {{ $value | humanizeDuration }} in 15 minutes. Meanwhile kube-proxy cannot change Services. To find who holds the lock: migrate diagnose',
    },
  },
  {
    alert: 'KubeRouterIsBack',
    expr: 'max by (instance) (cni_migrate_kube_router_pods) > 0 and max by (instance) (cni_migrate_kube_router_pods offset 1d) == 0',
    for: '15m',
    labels: warning,
    annotations: {
      summary: 'kube-router filters pods on {{ $labels.instance }} again',
      description:
        'kube-router had no rules on this node a day ago. Check that the servers of K3s still have disable-network-policy. Then run: migrate verify',
    },
  },
  {
    alert: 'NodeNotMeasured',
    // For a day also if the file is gone, because the pod is.
    expr: 'time() - max by (instance, part) (max_over_time(cni_migrate_measured_timestamp_seconds[1d])) > 600',
    labels: warning,
    annotations: {
      summary: 'No data for the {{ $labels.part }} on {{ $labels.instance }}',
      description: `The last measurement was {{ $value | humanizeDuration }} ago. Look at the pod: kubectl -n ${namespace} get pods -o wide`,
    },
  },
]

export const alertGroups = { groups: [{ name: 'cni-migrate', rules: alerts }] }
