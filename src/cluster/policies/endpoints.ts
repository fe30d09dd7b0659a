import { z } from 'zod'
import { listOf } from '../../base/nesting.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { Family } from '../../model/facts/family.ts'
import { parseSectionJson } from '../../model/facts/sections.ts'

const entrySchema = z.object({ direction: z.enum(['ingress', 'egress']), identity: z.number() })

/** An entry of a policy map. `protocol` is TCP, UDP, SCTP or ANY. */
const allowanceSchema = entrySchema.extend({ protocol: z.string(), firstPort: z.number(), lastPort: z.number() })
export type Allowance = z.infer<typeof allowanceSchema>

const endpointSchema = z.object({
  id: z.number(),
  /** `namespace/name`, or `sandbox ID` while the pod starts or ends. null: not a pod, such as the node itself. */
  pod: z.string().nullable(),
  /** Whether the agent has applied its policies. */
  ready: z.boolean(),
  /** Peers that the kernel allows on every port, and no policy does. Identity 0 is everybody. */
  opened: z.array(entrySchema),
  /** Peers that policies allow on every port, and the kernel does not. */
  shut: z.array(entrySchema),
  /** Both absent until it has an identity, and in facts of an older version. */
  identity: z.number().exactOptional(),
  allows: z.array(allowanceSchema).exactOptional(),
})

/** Cilium's endpoints on a node. null: no agent runs there, or its answer is not understood. */
export const endpointsSchema = z.array(endpointSchema).nullable()
type EndpointsFacts = z.infer<typeof endpointsSchema>
type Entry = z.infer<typeof entrySchema>

declare module '../../model/facts/facts.ts' {
  interface NodeFacts {
    /** Absent until it is read. */
    endpoints?: EndpointsFacts
  }
}

const identities = listOf(z.number()).nullish()

/** `cilium-dbg endpoint list -o json`, Cilium 1.16 and later */
const endpointList = listOf(
  z.object({
    id: z.number(),
    status: z.object({
      state: z.string(),
      identity: z.object({ id: z.number() }).nullish(),
      'external-identifiers': z.object({ 'cni-attachment-id': z.string().nullish() }).nullish(),
      policy: z
        .object({
          realized: z
            .object({ 'allowed-ingress-identities': identities, 'allowed-egress-identities': identities })
            .nullish(),
        })
        .nullish(),
    }),
  }),
)

/**
 * `cilium-dbg bpf policy get --all -n`: for each endpoint its id, and a table of policy, direction, identity and port.
 * @returns by endpoint, what is allowed
 */
function allowedByKernel(text: string): Map<number, Allowance[]> {
  const maps = new Map<number, Allowance[]>()
  let entries: Allowance[] = []
  for (const line of text.split('\n')) {
    const [, id] = /^Endpoint ID: (\d+)$/.exec(line) ?? []
    if (id !== undefined) {
      entries = []
      maps.set(Number(id), entries)
    }
    const [, policy, direction, identity, port] = /^(Allow|Deny) +(Ingress|Egress) +(\d+) +(\S+) /.exec(line) ?? []
    if (policy === 'Allow' && port !== undefined)
      entries.push({
        direction: direction === 'Ingress' ? 'ingress' : 'egress',
        identity: Number(identity),
        ...portsOf(port),
      })
  }
  return maps
}

/** `ANY`, `TCP`, `80/TCP` or `8000-8015/TCP` */
function portsOf(text: string): Omit<Allowance, keyof Entry> {
  const [, first, last = first, protocol = text] = /^(?:(\d+)(?:-(\d+))?|ANY)\/(\w+)$/.exec(text) ?? []
  return { protocol, firstPort: Number(first ?? 0), lastPort: Number(last ?? 0) || 65_535 }
}

/** Of the lines of host/list-pods.awk. */
function podsBySandbox(text: string): Map<string, string> {
  const lines = text.split('\n').map((line) => line.split(' '))
  return new Map(lines.map(([id = '', , , namespace, name]) => [id, `${namespace}/${name}`]))
}

function without(entries: readonly Entry[], others: readonly Entry[]): Entry[] {
  const key = ({ direction, identity }: Entry) => `${direction} ${identity}`
  const known = new Set(others.map(key))
  return entries.filter((entry) => !known.has(key(entry)))
}

/** The second of two reads, without the differences that an endpoint did not have in the first. One that was ready then counts as ready. */
export function withLastingDifferences(first: EndpointsFacts, second: EndpointsFacts): EndpointsFacts {
  if (first === null || second === null) return second
  return second.map((now) => {
    const before = first.find(({ id, pod, ready }) => ready && id === now.id && pod === now.pod)
    if (before === undefined) return now
    const lasting = (kind: 'opened' | 'shut') => without(now[kind], without(now[kind], before[kind]))
    return { ...now, ready: true, opened: lasting('opened'), shut: lasting('shut') }
  })
}

export const endpointsFamily: Family<EndpointsFacts> = {
  script: shellFile(import.meta.url, './read-endpoints.sh'),
  parse(sections) {
    const maps = sections.optional('endpoints.maps')
    const list = sections.optional('endpoints.list')
    if (maps === null || list === null) return null
    const allowed = allowedByKernel(maps)
    // Another version may print something else. Then nothing is known, and whoever only wants other facts gets them.
    if (allowed.size === 0 && !/^no maps found$/m.test(maps)) return null
    // Also after an error: a pod's file may go while the others are read.
    const pods = podsBySandbox(sections.get('endpoints.pods')?.stdout.toString() ?? '')
    return endpointList.parse(parseSectionJson('endpoints.list', list)).map(({ id, status }) => {
      const { realized } = status.policy ?? {}
      const ofPolicy = (['ingress', 'egress'] as const).flatMap((direction) =>
        (realized?.[`allowed-${direction}-identities`] ?? []).map((identity) => ({ direction, identity })),
      )
      const sandbox = status['external-identifiers']?.['cni-attachment-id']?.split(':')[0]
      const allows = allowed.get(id) ?? []
      const ofKernel = allows
        .filter(({ protocol, firstPort }) => protocol === 'ANY' && firstPort === 0)
        .map(({ direction, identity }) => ({ direction, identity }))
      return {
        id,
        pod: sandbox ? (pods.get(sandbox) ?? `sandbox ${sandbox.slice(0, 12)}`) : null,
        ready: status.state === 'ready',
        opened: without(ofKernel, ofPolicy),
        shut: without(ofPolicy, ofKernel),
        ...(status.identity && { identity: status.identity.id, allows }),
      }
    })
  },
}
