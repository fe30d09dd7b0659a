import { yamlText } from '../../base/yaml-text.ts'
import { alertGroups } from './alerts.ts'
import { dashboard } from './dashboard.ts'
import { namespace, watchManifests } from './manifests.ts'

const yaml = (comment: string, ...documents: object[]): string =>
  `# ${comment}\n${documents.map(yamlText).join('---\n')}`

/** Alerts and dashboard as objects that kube-prometheus-stack finds by their labels. */
const stackObjects = () => [
  {
    apiVersion: 'monitoring.coreos.com/v1',
    kind: 'PrometheusRule',
    metadata: { name: 'cni-migrate', namespace, labels: { release: 'kube-prometheus-stack' } },
    spec: alertGroups,
  },
  {
    apiVersion: 'v1',
    kind: 'ConfigMap',
    metadata: { name: 'cni-migrate-dashboard', namespace, labels: { grafana_dashboard: '1' } },
    data: { 'cni-migrate.json': json(dashboard) },
  },
]

const json = (value: object): string => `${JSON.stringify(value, null, 2)}\n`

/** All that shows a cluster's network in Prometheus and Grafana, for weeks before and after a move. `reader`: whom a file is for. */
export const watchFiles = () => [
  {
    name: 'watch.yaml',
    text: yaml("Measures each node's network, for node_exporter. docs/watch.md", ...watchManifests()),
    reader: 'kubectl apply: measures every node',
  },
  {
    name: 'alerts.yaml',
    text: yaml('For rule_files in prometheus.yml', alertGroups),
    reader: 'Prometheus: rule_files',
  },
  { name: 'dashboard.json', text: json(dashboard), reader: 'Grafana: import a dashboard' },
  {
    name: 'kube-prometheus-stack.yaml',
    text: yaml(
      'The same alerts and dashboard for kube-prometheus-stack. The label `release` must be the name of your Helm release',
      ...stackObjects(),
    ),
    reader: 'kubectl apply: both, for kube-prometheus-stack',
  },
]
