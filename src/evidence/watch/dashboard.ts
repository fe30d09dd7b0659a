const rate = (metric: string, by = 'instance') => `sum by (${by}) (rate(${metric}[$__rate_interval]))`
const perHour = (metric: string, by?: string) => `${rate(metric, by)} * 3600`

/** The first four show the problem and its end, the other two how comparable both times are. Units have Grafana's names. */
export const panels = [
  {
    title: 'New connections that fail',
    description:
      "From a pod on each node to the cluster's DNS. All these connections to DNS are allowed, so the share that fails should be 0 before and after the move.",
    unit: 'percentunit',
    queries: [
      {
        expr: `${rate('cni_migrate_failed_connections_total')} / ${rate('cni_migrate_connections_total')}`,
        legend: '{{instance}}',
      },
    ],
  },
  {
    title: 'Packets that kube-router refuses, per hour',
    description:
      'By workload. The count includes packets that a policy rightly forbids. After the move to Cilium, kube-router refuses no packets.',
    unit: 'short',
    queries: [{ expr: perHour('cni_migrate_refused_packets_total', 'workload'), legend: '{{workload}}' }],
  },
  {
    title: 'Pods that kube-router filters',
    description: 'The number of pods that kube-router filters falls to 0 with the move, and should stay there.',
    unit: 'short',
    queries: [{ expr: 'max by (instance) (cni_migrate_kube_router_pods)', legend: '{{instance}}' }],
  },
  {
    title: 'Waiting for the xtables lock',
    description: 'Share of the time in which a program waits to change rules. Only iptables-legacy has this lock.',
    unit: 'percentunit',
    queries: [{ expr: rate('cni_migrate_xtables_lock_wait_seconds_total'), legend: '{{instance}}' }],
  },
  {
    title: 'Churn, per hour',
    description: 'Each change of a pod makes kube-router rewrite its rules on all nodes.',
    unit: 'short',
    queries: [
      { expr: perHour('cni_migrate_pods_started_total'), legend: '{{instance}} pods started' },
      { expr: perHour('cni_migrate_kube_router_syncs_total'), legend: '{{instance}} rules rewritten' },
    ],
  },
  {
    title: 'Last measured',
    description:
      'If the last measurement is more than a minute or two old, the other panels have no current data for this node.',
    unit: 's',
    queries: [
      {
        expr: 'time() - max by (instance, part) (cni_migrate_measured_timestamp_seconds)',
        legend: '{{instance}} {{part}}',
      },
    ],
  },
]

// biome-ignore lint/suspicious/noTemplateCurlyInString: Grafana replaces it by the chosen Prometheus.
const datasource = { type: 'prometheus', uid: '${datasource}' }

/** For Grafana 10 and later. https://grafana.com/docs/grafana/latest/dashboards/build-dashboards/view-dashboard-json-model/ */
export const dashboard = {
  title: 'Network before and after the move to Cilium',
  uid: 'cni-migrate',
  schemaVersion: 39,
  time: { from: 'now-7d', to: 'now' },
  refresh: '1m',
  templating: { list: [{ name: 'datasource', label: 'Prometheus', type: 'datasource', query: 'prometheus' }] },
  panels: panels.map(({ title, description, unit, queries }, index) => ({
    id: index + 1,
    type: 'timeseries',
    title,
    description,
    datasource,
    gridPos: { x: (index % 2) * 12, y: Math.floor(index / 2) * 8, w: 12, h: 8 },
    fieldConfig: { defaults: { unit, min: 0, custom: { fillOpacity: 10 } }, overrides: [] },
    options: {
      legend: { showLegend: true, displayMode: 'list', placement: 'bottom' },
      tooltip: { mode: 'multi', sort: 'desc' },
    },
    targets: queries.map(({ expr, legend }, position) => ({
      refId: 'AB'[position],
      expr,
      legendFormat: legend,
      datasource,
    })),
  })),
}
