/** Searches ConfigMaps, workloads and the settings of ingresses for addresses of the nodes' pod ranges. Only names and networks leave this file. */
import { z } from 'zod'
import type { KubeApi, KubeObject } from '../../access/kube/api.ts'
import { KubeError, KubeUnreachableError } from '../../access/kube/errors.ts'
import { freeAddressIn, isInCidr } from '../../model/facts/cidr.ts'

export const rangeHoldersSchema = z.object({
  found: z.array(
    z.object({
      what: z.string(),
      /** The prefix length of the narrowest range that it names. A wide one may hold a new pod range too. */
      bits: z.number(),
      /** Its other networks that are large enough for a pod range. Absent: none, or facts of an older version. */
      beside: z.array(z.string()).exactOptional(),
      /** It names the first address of a node's range, and nothing that holds the second. Absent: no, or facts of an older version. */
      firstAlone: z.literal(true).exactOptional(),
    }),
  ),
  /** What names a range that a node has from Cilium's own pool, with its large networks. Absent: nothing, or facts of an older version. */
  ofPool: z.array(z.object({ what: z.string(), networks: z.array(z.string()) })).exactOptional(),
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
const overlaps = (range: string, others: readonly string[]): boolean =>
  others.some((other) => isInCidr(other, range) || isInCidr(range, other))

/** Writes a network as a CIDR if it has a netmask, an escaped slash or a last address, so that it is not taken for one address. */
const withPrefixes = (text: string): string =>
  text
    .replace(/(?<=\.0)\D{1,40}(255(?:\.\d{1,3}){3})/g, (_, mask: string) => {
      const ones = mask.split('.').flatMap((byte) => Number(byte).toString(2).match(/1/g) ?? [])
      return `/${ones.length} `
    })
    .replace(/(?<=\.0)(?:\\+\/|%2F)(?=\d)/gi, '/')
    .replace(/(?<=\.0) ?- ?(?=\d{1,3}\.)/g, '/24 ')

/** For each node, its first address, which flannel's tunnel has, and the pod gateway after it. */
const firstTwoOf = (ofNodes: readonly string[]) =>
  new Map(
    ofNodes.map((own) => {
      const first = `${own.split('/')[0]}/32`
      return [first, freeAddressIn(own, [first])]
    }),
  )

/** The settings of Cilium and the records of migrate name pod ranges, and admit no client by them. */
const isOwn = ({ metadata: { namespace, name, labels } }: KubeObject, text: string): boolean =>
  JSON.stringify([namespace, name, labels]).includes('cni-migrate') ||
  (namespace === 'kube-system' && /^(cilium|hubble|ip-masq-agent)(-|$)/.test(name)) ||
  /clusterPoolIPv4PodCIDR|cluster-pool-ipv4-cidr/.test(text)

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
  const list = async (apiVersion: string, kind: string, incomplete = holders.incomplete): Promise<KubeObject[]> => {
    try {
      const objects = await api.list({ apiVersion, kind }, { most: mostSearched })
      if (objects.length >= mostSearched) incomplete.push(kind)
      return objects
    } catch (error) {
      if (!(error instanceof KubeError || error instanceof KubeUnreachableError)) throw error
      if (!(error instanceof KubeError && error.status === 404)) incomplete.push(kind)
      return []
    }
  }
  const ofNodes = (await list('v1', 'Node')).map(({ spec }) => String(Object(spec).podCIDR))
  const isOfPods = (range: string) => overlaps(range, ofNodes)
  const gateways = firstTwoOf(ofNodes)
  // The nodes' parts of the pool, because the chart's default, 10.0.0.0/8, also holds Services and LANs.
  const ofPool = (await list('cilium.io/v2', 'CiliumNode', []))
    .flatMap(({ spec }) => words.safeParse(Object(spec).ipam?.podCIDRs).data ?? [])
    .filter((range) => !ofNodes.includes(range))
  // One kind after the other: ConfigMaps can be large.
  for (const [apiVersion, kind, settings] of searched)
    for (const object of await list(apiVersion, kind)) {
      const what = `${kind} ${object.metadata.namespace}/${object.metadata.name}`
      const text = JSON.stringify(settings(object) ?? '')
      const ranges = rangesIn(withPrefixes(text))
      const specific = ranges.filter((range) => bitsOf(range) >= 8)
      if (specific.some((range) => overlaps(range, ofPool)) && !isOwn(object, text)) {
        holders.ofPool ??= []
        holders.ofPool.push({ what, networks: specific.filter((range) => bitsOf(range) <= 24) })
      }
      const bits = ranges.filter(isOfPods).map(bitsOf)
      if (bits.length === 0) continue
      const narrowest = Math.max(...bits)
      // 0.0.0.0/0 beside the old range belongs to another setting, such as an address to listen on.
      const isWider = (range: string) => bitsOf(range) >= 8 && bitsOf(range) < narrowest
      const beside = ranges.filter((range) => bitsOf(range) <= 24 && (!isOfPods(range) || isWider(range)))
      const lacks = (gateway?: string | null) => gateway && !ranges.some((range) => isInCidr(gateway, range))
      const firstAlone = ranges.some((range) => lacks(gateways.get(range))) && !isOwn(object, text)
      holders.found.push({
        what,
        bits: narrowest,
        ...(beside.length > 0 && { beside }),
        ...(firstAlone && { firstAlone }),
      })
    }
  return holders
}
