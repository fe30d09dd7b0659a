import { parseYaml, yamlText } from '../../base/yaml-text.ts'
import { valuesWithoutSecrets } from '../facts/secrets.ts'
import { helmChartObject } from './installers.ts'

/** The release as it is installed. */
export interface Release {
  version: string | null
  /** YAML, with its secrets. */
  values: string
}

export interface ExportedFile {
  name: string
  text: string
  /** Whom it is for. */
  reader: string
}

const metadata = { name: 'cilium', namespace: 'kube-system' }
const yaml = (...documents: object[]) => documents.map(yamlText).join('---\n')

/**
 * Cilium's release as files for Flux, Argo CD, helm or K3s. They have the names and values of the installed release, so nothing
 * restarts when one of these takes over.
 * @param repo URL of the chart repository
 */
export function exportedRelease({ version, values }: Release, repo: string): ExportedFile[] {
  const chart = { chart: 'cilium', ...(version === null ? {} : { version }) }
  const source = { kind: 'HelmRepository', name: metadata.name }
  const repository = repo.startsWith('oci://') ? { type: 'oci', url: repo } : { url: repo }
  return [
    { name: 'values.yaml', text: values.endsWith('\n') ? values : `${values}\n`, reader: 'helm, or Argo CD' },
    {
      name: 'flux.yaml',
      text: yaml(
        {
          apiVersion: 'source.toolkit.fluxcd.io/v1',
          kind: source.kind,
          metadata,
          spec: { interval: '24h', ...repository },
        },
        {
          apiVersion: 'helm.toolkit.fluxcd.io/v2',
          kind: 'HelmRelease',
          metadata,
          spec: {
            interval: '1h',
            releaseName: metadata.name,
            chart: { spec: { ...chart, sourceRef: source } },
            values: parseYaml(values) as unknown,
          },
        },
      ),
      reader: 'Flux',
    },
    {
      name: 'helmchart.yaml',
      text: yaml(helmChartObject({ ...chart, repo }, values)),
      reader: "K3s' helm controller",
    },
  ]
}

export const hasSecrets = ({ values }: Release): boolean => valuesWithoutSecrets(values) !== values

/**
 * Takes the release away from K3s' helm controller without uninstalling Cilium: without its finalizer, deleting the object runs no Job.
 * People paste these lines together, so a failure must stop them before the last.
 */
export const releaseFromK3s: readonly string[] = [
  'kubectl -n kube-system annotate helmchart cilium helmcharts.helm.cattle.io/unmanaged=true --overwrite &&',
  `kubectl -n kube-system patch helmchart cilium --type merge -p '{"metadata":{"finalizers":null}}' &&`,
  'kubectl -n kube-system delete helmchart cilium',
]
