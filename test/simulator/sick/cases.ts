/** What a seed chooses: where the move stands, what is sick, and what the owner types. */
import { expect } from 'vitest'
import type { Site } from '../owner/site.ts'
import { between, nextRandom, oneOf, type RandomState } from '../random.ts'
import { ofCluster, ofNodes, type Sick } from './sicknesses.ts'
import { flannelSite } from './sites.ts'

const clusters = {
  'one server': () => flannelSite(1, false),
  'three servers': () => flannelSite(3, false),
  stages: () => flannelSite(1, true),
}
type Cluster = keyof typeof clusters

export interface Case {
  cluster: Cluster
  /** The checkpoint at which the run has stopped, `flannel` before it, or `finished`. */
  from: string
  /** What the owner has changed, of owner/deeds.ts. */
  deed?: string
  /** As main.ts takes them. Every case then ends with a rollback, and with healing. */
  events: string[]
}

/** One undisturbed run, with a copy of the site at each checkpoint. */
async function walk(site: Site): Promise<Map<string, Site>> {
  const copies = new Map([['flannel', site.fork()]])
  site.simulation.tracesWrites = false
  site.simulation.onInstant = (_process, point) => {
    if (!point?.startsWith('step.afterCheckpoint:')) return
    site.simulation.trace = []
    copies.set(point.slice(point.indexOf(':') + 1), site.fork())
  }
  expect(await site.type('run')).toBeNull()
  site.simulation.trace = []
  return copies.set('finished', site.fork())
}

const walks = new Map<Cluster, Promise<Map<string, Site>>>()

/** All tests of a process share them. */
function copiesOf(cluster: Cluster): Promise<Map<string, Site>> {
  if (!walks.has(cluster)) walks.set(cluster, walk(clusters[cluster]()))
  return walks.get(cluster)
}

/** A copy is as after a kill. So the last step is run from the one before, and the run stops as asked. */
export async function siteOf({ cluster, from }: Case): Promise<Site> {
  const copies = await copiesOf(cluster)
  const ids = [...copies.keys()]
  if (!copies.has(from)) throw new Error(`${from}: expected one of ${ids.join(', ')}`)
  const isEnd = from === 'flannel' || from === 'finished'
  const before = isEnd ? from : ids[ids.indexOf(from) - 1]
  const site = copies.get(before).fork()
  site.simulation.tracesWrites = false
  if (!isEnd) expect(await site.type(`${before === 'flannel' ? 'run' : 'resume'} --until ${from}`)).toBeNull()
  return site
}

const any = <T>(random: RandomState, list: readonly T[]): T => oneOf(random, list as [T, ...T[]])

/** The API has a quorum in every case, or gets one when K3s is started: without it, no node starts a pod. */
function sicknessesOf(random: RandomState, cluster: Cluster): Sick[] {
  const isAlone = cluster !== 'three servers'
  const names = isAlone ? ['s1', 'a1', 'a2'] : ['s1', 's2', 's3', 'a1']
  const ofNode = (): Sick => {
    const name = any(random, Object.keys(ofNodes))
    const mayBeServer = !isAlone || name === 'agent-crashes' || name === 'k3s-stopped'
    return `${name}:${any(random, mayBeServer ? names : names.slice(1))}` as Sick
  }
  const ofAll = () => any(random, [...Object.keys(ofCluster), 'agent-crashes:all']) as Sick
  const kinds = any(random, [[], [ofNode], [ofNode], [ofNode], [ofAll], [ofAll], [ofNode, ofAll]])
  const chosen = kinds.map((kind) => kind())
  return chosen.every((one) => one.startsWith('agent-crashes')) ? chosen.slice(-1) : chosen
}

/** Early moments are likelier, because many commands are short. */
const momentOf = (random: RandomState): string =>
  `${Math.round(200 ** nextRandom(random))}${any(random, ['th', 'th', 's'])}`

const deeds = ['upgrades Cilium', 'switches WireGuard on', 'writes a CiliumNetworkPolicy']

export async function caseOf(seed: number): Promise<Case> {
  const random = { random: seed * 7_919 }
  const happens = (chance: number) => nextRandom(random) < chance
  const cluster = any<Cluster>(random, ['one server', 'one server', 'one server', 'stages', 'three servers'])
  const ids = [...(await copiesOf(cluster)).keys()]
  const since = (id: string) => ids.slice(ids.indexOf(id))
  // Most checkpoints come before the first change, and the hard ones after the commit.
  const parts = [ids, since('decision'), ['flannel', 'trial', 'trial'], since('commit'), since('commit'), ['finished']]
  const from = any(random, any(random, cluster === 'stages' ? [since('move'), since('move'), ['finished']] : parts))
  const sicknesses = sicknessesOf(random, cluster)
  const ahead = since(from).slice(1, -1)
  const verb = from === 'flannel' ? 'run' : 'resume'
  const command = any(random, [
    'rollback',
    ...(since('switch').includes(from) ? ['rollback --to before-switch'] : []),
    ...(ahead.length > 0
      ? [verb, verb, `${verb} --until ${ahead[between(random, 0, Math.min(ahead.length - 1, 15))]}`]
      : []),
  ])
  // What the owner has changed is read from the API.
  if (from === 'finished' && !sicknesses.includes('k3s-stopped:s1') && happens(0.25))
    return { cluster, from, deed: any(random, deeds), events: [...sicknesses, command] }
  const [before, meanwhile] = happens(0.7) ? [sicknesses, []] : [[], sicknesses]
  const troubles = [...meanwhile, ...(happens(0.5) ? ['kill'] : [])].map((one) => `${one} at ${momentOf(random)}`)
  const events = [
    ...before,
    ...(before.length > 0 && happens(0.7) ? ['wait 60s'] : []),
    [command, ...troubles].join(', '),
    ...(happens(0.8) ? ['wait 600s'] : []),
  ]
  return { cluster, from, events }
}
