/** What a seed chooses: where the move stands, what is sick, and what the owner types. */
import { expect } from 'vitest'
import type { Site } from '../owner/site.ts'
import { between, nextRandom, oneOf, type RandomState } from '../random.ts'
import { disabling, lostAnswers } from './history.ts'
import { withOwnSteps } from './own-steps.ts'
import { kindOf, ofCluster, ofNodes, type Sick } from './sicknesses.ts'
import { flannelSite, withValues } from './sites.ts'

/** A first run has moved it, so the case's run only applies the values. */
async function movedSite(servers: 1 | 3): Promise<Site> {
  const site = (await copiesOf(servers === 1 ? 'one server' : 'three servers')).get('finished')
  return withValues(site.fork())
}

const clusters = {
  'one server': () => flannelSite(1, false),
  'three servers': () => flannelSite(3, false),
  stages: () => flannelSite(1, true),
  'three servers and stages': () => flannelSite(3, true),
  'later values': () => movedSite(1),
  'three servers and later values': () => movedSite(3),
  'three servers and own steps': () => Object.assign(flannelSite(3, false), { own: withOwnSteps }),
}
type Cluster = keyof typeof clusters

const hasThreeServers = (cluster: Cluster): boolean => cluster.startsWith('three servers')
const hasLaterValues = (cluster: Cluster): boolean => cluster.endsWith('later values')
const hasStages = (cluster: Cluster): boolean => cluster.endsWith('stages') || hasLaterValues(cluster)

/** The command that leads to flannel and leaves nothing. After a later run, a plain `rollback` undoes only that run. */
export const wholeRollback = (cluster: Cluster): string =>
  hasLaterValues(cluster) ? 'rollback --to flannel' : 'rollback'

export interface Case {
  cluster: Cluster
  /** The checkpoint at which the run has stopped, `flannel` before the move, `start` before a later run, or `finished`. */
  from: string
  /** What the owner has changed, of owner/deeds.ts. */
  deed?: string
  /** As main.ts takes them. Every case then ends with a rollback, and with healing. */
  events: string[]
  /** Between the healing and the last rollback. */
  afterHealing?: string[]
  /** If the rollback on the sick cluster has ended with 4, another machine finishes it. */
  isTakenOver?: true
}

/** One undisturbed run, with a copy of the site at each checkpoint. */
async function walk(cluster: Cluster): Promise<Map<string, Site>> {
  const site = await clusters[cluster]()
  const copies = new Map([[hasLaterValues(cluster) ? 'start' : 'flannel', site.fork()]])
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
  if (!walks.has(cluster)) walks.set(cluster, walk(cluster))
  return walks.get(cluster)
}

/** A copy is as after a kill. So the last step is run from the one before, and the run stops as asked. */
export async function siteOf({ cluster, from }: Case): Promise<Site> {
  const copies = await copiesOf(cluster)
  const ids = [...copies.keys()]
  if (!copies.has(from)) throw new Error(`${from}: expected one of ${ids.join(', ')}`)
  const isEnd = from === ids[0] || from === 'finished'
  const before = isEnd ? from : ids[ids.indexOf(from) - 1]
  const site = copies.get(before).fork()
  site.simulation.tracesWrites = false
  if (!isEnd) expect(await site.type(`${before === ids[0] ? 'run' : 'resume'} --until ${from}`)).toBeNull()
  return site
}

const any = <T>(random: RandomState, list: readonly T[]): T => oneOf(random, list as [T, ...T[]])

/** Those that keep a node from flannel are likelier. */
const ofOneNode = [...Object.keys(ofNodes), 'down', 'down', 'no-ssh', 'etcd-cut-off']

/** Up to two. Two of nodes are on different nodes, and may take the quorum or the only server. */
function sicknessesOf(random: RandomState, cluster: Cluster): Sick[] {
  let names = hasThreeServers(cluster) ? ['s1', 's2', 's3', 'a1'] : ['s1', 'a1', 'a2']
  const ofNode = (): Sick => {
    const kind = any(random, hasThreeServers(cluster) ? ofOneNode : ofOneNode.filter((one) => one !== 'etcd-cut-off'))
    const name = any(random, kind === 'etcd-cut-off' ? names.filter((one) => one.startsWith('s')) : names)
    names = names.filter((one) => one !== name)
    return `${kind}:${name}` as Sick
  }
  const ofWhole = [...Object.keys(ofCluster), 'api-hangs', 'operator-away', 'agent-crashes:all', 'dead-member']
  const ofAll = () =>
    any(random, hasThreeServers(cluster) ? ofWhole : ofWhole.filter((one) => one !== 'dead-member')) as Sick
  const [one, two] = [[ofNode], [ofNode, ofNode]]
  const kinds = any(random, [[], one, one, one, two, two, two, [ofAll], [ofAll], [ofNode, ofAll], [ofNode, ofAll]])
  const chosen = kinds.map((kind) => kind())
  return chosen.every((sick) => sick.startsWith('agent-crashes')) ? chosen.slice(-1) : chosen
}

/** Early moments are likelier, because many commands are short. */
const momentOf = (random: RandomState): string =>
  `${Math.round(200 ** nextRandom(random))}${any(random, ['th', 'th', 's'])}`

const happens = (random: RandomState, chance: number): boolean => nextRandom(random) < chance

/** When a sickness begins, and whether it ends before the case does. @returns events before the command, and troubles in it */
function courseOf(random: RandomState, sick: Sick): { before: string[]; meanwhile: string[] } {
  const at = `at ${momentOf(random)}`
  if (sick === 'operator-away') return { before: [], meanwhile: [`${sick} ${at} for ${between(random, 120, 400)}s`] }
  if (lostAnswers.includes(kindOf(sick))) return { before: [], meanwhile: [`${sick} ${at}`] }
  const ends = happens(random, 0.5)
  if (happens(random, 0.55)) return { before: [sick], meanwhile: ends ? [`heal ${sick} ${at}`] : [] }
  const time = ends ? ` for ${Math.round(5 * 60 ** nextRandom(random))}s` : ''
  return { before: [], meanwhile: [`${sick} ${at}${time}`] }
}

const deeds = ['upgrades Cilium', 'switches WireGuard on', 'writes a CiliumNetworkPolicy']
const hidesApi = (sick: Sick): boolean => sick === 'api-hangs' || sick === 'operator-away'

/** By the seed's remainder, so that any twenty seeds in a row have each kind of cluster, and twelve have three servers. */
function clusterOf(seed: number): Cluster {
  const isSecondTen = seed % 20 >= 10
  const kinds: Cluster[] = [
    isSecondTen ? 'three servers and later values' : 'three servers and stages',
    'three servers',
    'one server',
    'three servers and own steps',
    'one server',
    'three servers',
    isSecondTen ? 'stages' : 'later values',
    'three servers',
    'one server',
    'three servers',
  ]
  return kinds[seed % 10]
}

function checkpointOf(random: RandomState, cluster: Cluster, ids: readonly string[]): string {
  const since = (id: string) => ids.slice(ids.indexOf(id))
  // Most checkpoints come before the first change, and the hard ones after the commit.
  const ofMove = [ids, since('decision'), ['flannel', 'trial', 'trial'], since('commit'), since('commit')]
  const ofStages = hasLaterValues(cluster) ? ids : since('move')
  const parts = hasStages(cluster) ? [ofStages, ofStages] : [...ofMove, ['finished']]
  return any(random, any(random, [...parts, ['finished']]))
}

function commandOf(random: RandomState, cluster: Cluster, from: string, ids: readonly string[]): string {
  const ahead = ids.slice(ids.indexOf(from) + 1, -1)
  const [verb, whole] = [from === ids[0] ? 'run' : 'resume', wholeRollback(cluster)]
  const partial = hasLaterValues(cluster)
    ? ids.indexOf(from) >= ids.indexOf('quiet') && 'rollback'
    : ids.indexOf(from) >= ids.indexOf('switch') && 'rollback --to before-switch'
  return any(random, [
    ...(from === 'flannel' ? [whole] : [whole, whole, whole]),
    ...(partial ? [partial] : []),
    ...(ahead.length > 0
      ? [verb, verb, `${verb} --until ${ahead[between(random, 0, Math.min(ahead.length - 1, 15))]}`]
      : []),
  ])
}

export async function caseOf(seed: number): Promise<Case> {
  const random = { random: seed * 7_919 }
  const cluster = clusterOf(seed)
  const ids = [...(await copiesOf(cluster)).keys()]
  const from = checkpointOf(random, cluster, ids)
  const sicknesses = sicknessesOf(random, cluster)
  const command = commandOf(random, cluster, from, ids)
  // What the owner has changed is read from the API.
  const ofServers = sicknesses.filter((sick) => disabling.includes(kindOf(sick)) && sick.includes(':s'))
  const hasSpare = hasThreeServers(cluster) && !sicknesses.includes('dead-member')
  const hasApi = ofServers.length < (hasSpare ? 2 : 1) && !sicknesses.some(hidesApi)
  if (from === 'finished' && hasApi && !hasLaterValues(cluster) && happens(random, 0.15))
    return { cluster, from, deed: any(random, deeds), events: [...sicknesses, command] }
  const courses = sicknesses.map((sick) => courseOf(random, sick))
  const before = courses.flatMap((one) => one.before)
  const kill = happens(random, 0.35) ? [`kill at ${momentOf(random)}`] : []
  const troubles = [...courses.flatMap((one) => one.meanwhile), ...kill]
  const events = [
    'agents dial any',
    ...(happens(random, 0.2) ? [`questions wait ${between(random, 120, 400)}s`] : []),
    ...before,
    ...(before.length > 0 && happens(random, 0.7) ? ['wait 60s'] : []),
    [command, ...troubles].join(', '),
    ...(happens(random, 0.7) ? ['wait 600s'] : []),
  ]
  // Their undo is in the first machine's runbook, and needs the node.
  const hasOwnSteps = cluster.endsWith('own steps')
  const [only = '', second] = sicknesses
  const staysDown = only.startsWith('down:') && !second && !troubles.some((one) => /^heal | for /.test(one))
  if (staysDown && hasApi && !hasStages(cluster) && !hasOwnSteps && happens(random, 0.5))
    return { cluster, from, events: [...events, only.replace('down:', 'gone:'), 'wait 60s'] }
  const reboots = sicknesses.length > 0 && happens(random, 0.4)
  const afterHealing = reboots && { afterHealing: ['down:a1 for 20s', 'wait 120s'] }
  return { cluster, from, events, ...afterHealing, ...(!hasOwnSteps && happens(random, 0.4) && { isTakenOver: true }) }
}
