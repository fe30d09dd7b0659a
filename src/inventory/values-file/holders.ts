/** The objects in which people keep the values of a chart, and where each has what. */
import { type Path, valueAt } from '../problems.ts'

/** Paths in one document. What they name may be absent. */
export interface Holder {
  /** Any of these names the chart or the release. */
  names: Path[]
  /** Maps, or texts with YAML. A later one wins. */
  values: Path[]
  /** Values as `helm --set` takes them: a map, or a list of `name` and `value`. They win. */
  set?: Path
  /** Keys that take values from other places. */
  elsewhere: Path[]
  version?: Path
  releaseName?: Path
  /** The first that is there counts. */
  namespace: Path[]
  isFlux?: true
}

const under =
  (...base: Path) =>
  (path: string): Path => [...base, ...path.split('.')]
const spec = under('spec')
const objectName = ['metadata', 'name']

const flux: Holder = {
  names: [spec('chart.spec.chart'), spec('chartRef.name'), objectName],
  values: [spec('values')],
  elsewhere: [spec('valuesFrom'), spec('chart.spec.valuesFiles')],
  version: spec('chart.spec.version'),
  releaseName: spec('releaseName'),
  namespace: [spec('targetNamespace'), ['metadata', 'namespace']],
  isFlux: true,
}

const k3s: Holder = {
  names: [spec('chart'), objectName],
  values: [spec('valuesContent'), spec('values')],
  set: spec('set'),
  elsewhere: [spec('valuesSecrets')],
  version: spec('version'),
  releaseName: objectName,
  namespace: [spec('targetNamespace')],
}

function argo(object: unknown, source: Path): Holder {
  const at = under(...source)
  const has = (path: string) => valueAt(object, at(path)) !== undefined
  return {
    // Without `chart` it is a folder in Git, or an OCI address.
    names: has('chart') ? [at('chart')] : has('helm') ? [at('path'), at('repoURL'), objectName] : [],
    // Argo CD does not merge the two.
    values: [at(has('helm.valuesObject') ? 'helm.valuesObject' : 'helm.values')],
    set: at('helm.parameters'),
    elsewhere: [at('helm.valueFiles'), at('helm.fileParameters')],
    ...(has('chart') && { version: at('targetRevision') }),
    releaseName: at('helm.releaseName'),
    namespace: [spec('destination.namespace')],
  }
}

function kustomize(index: number): Holder {
  const at = under('helmCharts', index)
  return {
    names: [at('name')],
    values: [at('valuesInline')],
    elsewhere: [at('valuesFile'), at('additionalValuesFiles')],
    version: at('version'),
    releaseName: at('releaseName'),
    namespace: [at('namespace')],
  }
}

const indexesOf = (list: unknown): number[] => (Array.isArray(list) ? [...list.keys()] : [])

/** The module of Ansible that installs a chart. Its options have two names each. */
function ansible(task: unknown, path: Path): Holder[] {
  const module = Object.keys(Object(task)).find((key) =>
    /^((kubernetes\.core|community\.kubernetes)\.)?helm$/.test(key),
  )
  if (module === undefined) return []
  const at = under(...path, module)
  const hasOwnName = valueAt(task, [module, 'release_name']) !== undefined
  return [
    {
      names: [at('chart_ref')],
      values: [at('release_values'), at('values')],
      elsewhere: [at('values_files'), at('set_values')],
      version: at('chart_version'),
      releaseName: at(hasOwnName ? 'release_name' : 'name'),
      namespace: [at('release_namespace'), at('namespace')],
    },
  ]
}

/** In a list of plays or tasks. */
const tasksIn = (list: unknown, above: Path = []): Holder[] =>
  (Array.isArray(list) ? list : []).flatMap((task, index) => [
    ...ansible(task, [...above, index]),
    ...['pre_tasks', 'tasks', 'post_tasks', 'block'].flatMap((key) =>
      tasksIn(Object(task)[key], [...above, index, key]),
    ),
  ])

function holdersOf(object: unknown): Holder[] {
  if (Array.isArray(object)) return tasksIn(object)
  switch (valueAt(object, ['kind'])) {
    case 'HelmRelease':
      return [flux]
    case 'HelmChart':
      // Flux has a kind of that name too, without values.
      return String(valueAt(object, ['apiVersion'])).includes('fluxcd') ? [] : [k3s]
    case 'HelmChartConfig':
      return [k3s]
    case 'Application': {
      const sources = indexesOf(valueAt(object, spec('sources'))).map((index) => ['spec', 'sources', index])
      return (sources.length > 0 ? sources : [spec('source')]).map((source) => argo(object, source))
    }
    case 'Kustomization':
      return indexesOf(valueAt(object, ['helmCharts'])).map(kustomize)
    default:
      return []
  }
}

/** Flux's `valuesFrom` reads this key, unless it names another. */
export const usualValuesKey = 'values.yaml'

/** Where a ConfigMap, or a Secret in plain text, has its keys. */
export function dataOf(object: unknown): Path | undefined {
  const kind = valueAt(object, ['kind'])
  return kind === 'ConfigMap' ? ['data'] : kind === 'Secret' ? ['stringData'] : undefined
}

/** A ConfigMap with values, which an object in another file names. It says nothing of the release. */
export function valuesMapOf(object: unknown): Holder[] {
  const data = dataOf(object)
  const keys = data ? Object.keys(Object(valueAt(object, data))).filter((key) => /values.*\.ya?ml$/.test(key)) : []
  return keys.map((key) => {
    const values = [...(data ?? []), key]
    return { names: [values], values: [values], elsewhere: [], namespace: [] }
  })
}

/** `cilium`, `cilium/cilium`, `oci://quay.io/cilium/charts/cilium`, `https://…/cilium-1.19.4.tgz`. Not `cilium-config`. */
const isCilium = (name: unknown): boolean => typeof name === 'string' && /(^|\/)cilium(-v?\d[^/]*)?\/?$/.test(name)

/** What a Kubernetes object, or a list of Ansible's tasks, has of Cilium's chart. */
export const holdersOfCilium = (object: unknown): Holder[] =>
  holdersOf(object).filter(({ names }) => names.some((name) => isCilium(valueAt(object, name))))
