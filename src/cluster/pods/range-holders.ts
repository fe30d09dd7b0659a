/** Searches ConfigMaps, workloads and the settings of ingresses for addresses of the nodes' pod ranges. Only names and networks leave this file. */
import { z } from 'zod'
import type { KubeApi, KubeObject } from '../../access/kube/api.ts'
import { KubeError, KubeUnreachableError } from '../../access/kube/errors.ts'
import { isInCidr } from '../../model/facts/cidr.ts'

export const rangeHoldersSchema = z.object({
  found: z.array(
    z.object({
      what: z.string(),
      /** The prefix length of the narrowest range that it names. A wide one may hold a new pod range too. */
      bits: z.number(),
      /** Its other networks that are large enough for a pod range. Absent: none, or facts of an older version. */
      beside: z.array(z.string()).exactOptional(),
    }),
  ),
  /** Kinds that could not be read, or have too many objects. */
  incomplete: z.array(z.string()),
})
type RangeHolders = z.infer<typeof rangeHoldersSchema>

/** Objects of each kind. */
export const mostSearched = 2_000
/** Different addresses in one object. A block list can have many more. */
const mostRanges = 1_000

/** The IPv4 addresses and networks in a text, all as networks. */
export function rangesIn(text: string): string[] {
  const found = new Set<string>()
  for (const [, address, bits = '32'] of text.matchAll(/(?<![\d.])(\d{1,3}(?:\.\d{1,3}){3})(?:\/(\d{1,2}))?(?!\.?\d)/g))
    if (found.add(`${address}/${bits}`).size >= mostRanges) break
  return [...found]
}

const bitsOf = (range: string): number => Number(range.split('/')[1])

const words = z.array(z.string()).nullish()
const containers = z
  .array(z.object({ command: words, args: words, env: z.array(z.object({ value: z.string().nullish() })).nullish() }))
  .nullish()
const workload = z.object({ template: z.object({ spec: z.object({ containers, initContainers: containers }) }) })

const settingsOf = (spec: unknown): unknown => workload.safeParse(spec).data
/** The controller's object has the settings of one that it owns. What has ended needs none. */
const runsAlone = ({ metadata, status }: KubeObject): boolean =>
  !Object(metadata).ownerReferences?.length &&
  !JSON.stringify(metadata.labels ?? {}).includes('cni-migrate') &&
  !/"(phase|type)":"(Succeeded|Complete|Failed)"/.test(JSON.stringify(status ?? ''))
const annotationsOf = ({ metadata: { annotations = {} } }: KubeObject): unknown =>
  Object.entries(annotations).filter(([key]) => !key.endsWith('/last-applied-configuration'))

const searched: readonly [apiVersion: string, kind: string, settings: (object: KubeObject) => unknown][] = [
  ['v1', 'ConfigMap', ({ data }) => data],
  ['apps/v1', 'Deployment', ({ spec }) => settingsOf(spec)],
  ['apps/v1', 'StatefulSet', ({ spec }) => settingsOf(spec)],
  ['apps/v1', 'DaemonSet', ({ spec }) => settingsOf(spec)],
  ['batch/v1', 'CronJob', ({ spec }) => settingsOf(Object(spec).jobTemplate?.spec)],
  ['batch/v1', 'Job', (job) => runsAlone(job) && settingsOf(job.spec)],
  ['v1', 'Pod', (pod) => runsAlone(pod) && settingsOf({ template: pod })],
  ['networking.k8s.io/v1', 'Ingress', annotationsOf],
  // K3s' own ingress keeps its lists of allowed clients there.
  ['traefik.io/v1alpha1', 'Middleware', ({ spec }) => spec],
]

export async function readRangeHolders(api: KubeApi): Promise<RangeHolders> {
  const holders: RangeHolders = { found: [], incomplete: [] }
  const list = async (apiVersion: string, kind: string): Promise<KubeObject[]> => {
    try {
      const objects = await api.list({ apiVersion, kind }, { most: mostSearched })
      if (objects.length >= mostSearched) holders.incomplete.push(kind)
      return objects
    } catch (error) {
      if (!(error instanceof KubeError || error instanceof KubeUnreachableError)) throw error
      if (!(error instanceof KubeError && error.status === 404)) holders.incomplete.push(kind)
      return []
    }
  }
  const ofNodes = (await list('v1', 'Node')).map(({ spec }) => String(Object(spec).podCIDR))
  const isOfPods = (range: string) => ofNodes.some((own) => isInCidr(own, range) || isInCidr(range, own))
  // One kind after the other: ConfigMaps can be large.
  for (const [apiVersion, kind, settings] of searched)
    for (const object of await list(apiVersion, kind)) {
      const ranges = rangesIn(JSON.stringify(settings(object) ?? ''))
      const bits = ranges.filter(isOfPods).map(bitsOf)
      if (bits.length === 0) continue
      const narrowest = Math.max(...bits)
      // 0.0.0.0/0 beside the old range belongs to another setting, such as an address to listen on.
      const isWider = (range: string) => bitsOf(range) >= 8 && bitsOf(range) < narrowest
      const beside = ranges.filter((range) => bitsOf(range) <= 24 && (!isOfPods(range) || isWider(range)))
      const what = `${kind} ${object.metadata.namespace}/${object.metadata.name}`
      holders.found.push({ what, bits: narrowest, ...(beside.length > 0 && { beside }) })
    }
  return holders
}
