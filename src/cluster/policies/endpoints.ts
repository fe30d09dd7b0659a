import { z } from 'zod'
import { listOf } from '../../base/nesting.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { Family } from '../facts/family.ts'
import { parseSectionJson } from '../facts/sections.ts'

const entrySchema = z.object({ direction: z.enum(['ingress', 'egress']), identity: z.number() })

const endpointSchema = z.object({
  id: z.number(),
  /** `namespace/name`. null: not a pod, such as the node itself. */
  pod: z.string().nullable(),
  /** Whether the agent has applied its policies. */
  ready: z.boolean(),
  /** Peers that the kernel allows on every port, and no policy does. Identity 0 is everybody. */
  opened: z.array(entrySchema),
  /** Peers that policies allow on every port, and the kernel does not. */
  shut: z.array(entrySchema),
})

/** Cilium's endpoints on a node. null: no agent runs there, or its answer is not understood. */
export const endpointsSchema = z.array(endpointSchema).nullable()
type EndpointsFacts = z.infer<typeof endpointsSchema>
type Entry = z.infer<typeof entrySchema>

declare module '../facts/facts.ts' {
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
      'external-identifiers': z.object({ 'pod-name': z.string().nullish() }).nullish(),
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
 * @returns by endpoint, the peers that are allowed on every port
 */
function allowedByKernel(text: string): Map<number, Entry[]> {
  const maps = new Map<number, Entry[]>()
  let entries: Entry[] = []
  for (const line of text.split('\n')) {
    const [, id] = /^Endpoint ID: (\d+)$/.exec(line) ?? []
    if (id !== undefined) {
      entries = []
      maps.set(Number(id), entries)
    }
    const [, policy, direction, identity, port] = /^(Allow|Deny) +(Ingress|Egress) +(\d+) +(\S+) /.exec(line) ?? []
    if (policy === 'Allow' && port === 'ANY')
      entries.push({ direction: direction === 'Ingress' ? 'ingress' : 'egress', identity: Number(identity) })
  }
  return maps
}

function without(entries: readonly Entry[], others: readonly Entry[]): Entry[] {
  const key = ({ direction, identity }: Entry) => `${direction} ${identity}`
  const known = new Set(others.map(key))
  return entries.filter((entry) => !known.has(key(entry)))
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
    return endpointList.parse(parseSectionJson('endpoints.list', list)).map(({ id, status }) => {
      const { realized } = status.policy ?? {}
      const ofPolicy = (['ingress', 'egress'] as const).flatMap((direction) =>
        (realized?.[`allowed-${direction}-identities`] ?? []).map((identity) => ({ direction, identity })),
      )
      const ofKernel = allowed.get(id) ?? []
      return {
        id,
        // Cilium's own have the name `/`.
        pod: /[^/]\/[^/]/.exec(status['external-identifiers']?.['pod-name'] ?? '')?.input ?? null,
        ready: status.state === 'ready',
        opened: without(ofKernel, ofPolicy),
        shut: without(ofPolicy, ofKernel),
      }
    })
  },
}
