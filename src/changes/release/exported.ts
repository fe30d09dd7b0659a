import { isDeepStrictEqual } from 'node:util'
import type { KubeApi } from '../../access/kube/api.ts'
import { helmChart, readHelmRelease } from '../../access/kube/helm-release.ts'
import { isApplicationOf, managersOf } from '../../access/kube/managed-by.ts'
import { listOf } from '../../access/kube/read.ts'
import { parseYaml, rewritten, yamlText } from '../../base/yaml-text.ts'
import { declaredBy } from '../../cluster/cilium/installation.ts'
import { application, syncsByItself } from '../../cluster/pods/obstacles.ts'
import { steadyForArgo } from '../../cluster/values/certificates.ts'
import { type Values, withValue } from '../../cluster/values/paths.ts'
import { hasMarks, parsedYaml, valuesWithoutSecrets } from '../../model/facts/secrets.ts'
import { helmChartObject } from './installers.ts'

/** The release as it is installed. */
export interface Release {
  version: string
  /** YAML, with its secrets. */
  values: string
  /** The HelmChart object has the chart of another version. */
  isPastChartObject?: true
}

interface Installed extends Release {
  /** null: K3s does not manage the release. */
  chartObject: { isAsInstalled: boolean } | null
}

/** By helm's record, which has the values of a HelmChartConfig and of a `helm upgrade` too. null: helm has installed nothing. */
export async function readInstalled(kube: KubeApi): Promise<Installed | null> {
  const [record, object] = await Promise.all([
    readHelmRelease(kube, metadata.namespace, metadata.name),
    kube.get(helmChart, metadata.name, metadata.namespace),
  ])
  if (record === null) return null
  if (object === null) return { ...record, chartObject: null }
  const chart = declaredBy(object)
  const isPastChartObject = (chart.version ?? record.version) !== record.version
  const [asked, installed] = [parsedYaml(chart.values), parseYaml(record.values)]
  const isAsInstalled = isDeepStrictEqual(asked, installed) && !isPastChartObject
  // helm keeps neither order nor comments.
  const values = isAsInstalled ? chart.values : asked ? rewritten(chart.values, installed) : record.values
  return {
    version: record.version,
    values,
    chartObject: { isAsInstalled },
    ...(isPastChartObject && { isPastChartObject }),
  }
}

/** Argo CD applies a chart without helm, whose record then gets out of date. undefined: no Application has Cilium. */
export async function applicationOfCilium(
  kube: KubeApi,
): Promise<{ namespace: string; name: string; syncs: boolean } | undefined> {
  const agents = await kube.get({ apiVersion: 'apps/v1', kind: 'DaemonSet' }, metadata.name, metadata.namespace)
  const trackers = (agents ? managersOf(agents) : []).filter(({ kind }) => kind === 'Application')
  if (trackers.length === 0) return undefined
  const applications = await listOf(kube, { apiVersion: 'argoproj.io/v1alpha1', kind: 'Application' }, application)
  return applications
    .map((one) => ({ namespace: one.metadata.namespace ?? '', name: one.metadata.name, syncs: syncsByItself(one) }))
    .find((one) => trackers.some((tracker) => isApplicationOf(tracker, one)))
}

export interface ExportedFile {
  name: string
  text: string
  /** Whom it is for. */
  reader: string
}

const metadata = { name: 'cilium', namespace: 'kube-system' }
const yaml = (...documents: object[]) => documents.map(yamlText).join('---\n')

/** For a file that has no key for the version. It replaces the line of an earlier export. */
export const withVersionComment = (text: string, version: string): string =>
  `# For Cilium's chart ${version}\n${text.replace(/^# For Cilium's chart \S+\r?\n/, '')}`

export const argoReason = 'Argo CD would replace the certificates that helm makes at each sync'

/** The installed values, as Argo CD needs them. */
export const valuesForArgo = (values: Values): Values =>
  steadyForArgo(values).reduce((result, [path, value]) => withValue(result, path, value), values)

/** It has no finalizer, so that deleting it leaves Cilium running. */
function argoApplication({ version, values }: Release, repo: string): string {
  const installed: Values = parseYaml(values) ?? {}
  const changed = steadyForArgo(installed).map(([path]) => `# Changed by migrate: ${path}. ${argoReason}\n`)
  const object = {
    apiVersion: 'argoproj.io/v1alpha1',
    kind: 'Application',
    metadata: { name: metadata.name, namespace: 'argocd' },
    spec: {
      project: 'default',
      source: {
        repoURL: repo.replace(/^oci:\/\//, ''),
        chart: 'cilium',
        targetRevision: version,
        helm: { releaseName: metadata.name, valuesObject: valuesForArgo(installed) },
      },
      destination: { server: 'https://kubernetes.default.svc', namespace: metadata.namespace },
      // The chart's dashboards are too large for the annotation that an apply by the client writes.
      syncPolicy: { automated: { prune: true, selfHeal: true }, syncOptions: ['ServerSideApply=true'] },
    },
  }
  return [...changed, yaml(object)].join('')
}

/**
 * Cilium's release as files for Flux, Argo CD, helm or K3s. They have the names and values of the installed release, so nothing
 * restarts when one of these takes over.
 * @param repo URL of the chart repository
 */
export function exportedRelease({ version, values, isPastChartObject }: Release, repo: string): ExportedFile[] {
  const chart = { chart: 'cilium', version }
  const source = { kind: 'HelmRepository', name: metadata.name }
  const repository = repo.startsWith('oci://') ? { type: 'oci', url: repo } : { url: repo }
  return [
    {
      name: 'values.yaml',
      text: withVersionComment(values.endsWith('\n') ? values : `${values}\n`, version),
      reader: 'helm',
    },
    { name: 'argocd.yaml', text: argoApplication({ version, values }, repo), reader: 'Argo CD' },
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
      // A chart from a file wins over `version`. It stays while it is the installed one: the repository may be out of reach.
      text: yaml(helmChartObject({ ...chart, repo, ...(isPastChartObject && { chartContent: '' }) }, values)),
      reader: "K3s' helm controller",
    },
  ]
}

export const mayHaveSecrets = ({ values }: Release): boolean => hasMarks(valuesWithoutSecrets(values))

/**
 * Takes the release away from K3s' helm controller without uninstalling Cilium: without its finalizer, deleting the object runs no Job.
 * People paste these lines together, so a failure must stop them before the last.
 */
export const releaseFromK3s: readonly string[] = [
  'kubectl -n kube-system annotate helmchart cilium helmcharts.helm.cattle.io/unmanaged=true --overwrite &&',
  `kubectl -n kube-system patch helmchart cilium --type merge -p '{"metadata":{"finalizers":null}}' &&`,
  'kubectl -n kube-system delete helmchart cilium',
]
