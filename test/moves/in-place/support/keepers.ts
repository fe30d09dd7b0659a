/** A real keeper and the simulator's, behind one interface. Both are seen from outside only: by answers, facts and routes. */
import { readFileSync } from 'node:fs'
import { uptime } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { onTestFinished } from 'vitest'
import { parseSections, sectionsScript } from '../../../../src/model/facts/sections.ts'
import { decisionObjects } from '../../../../src/moves/in-place/decision.ts'
import { handoverFamily, type Network } from '../../../../src/moves/in-place/facts.ts'
import { about } from '../../../collect/sections.ts'
import { advanceTo, end, powerOff, reconcile, start } from '../../../simulator/cluster/evolve.ts'
import { repairCut } from '../../../simulator/cluster/guard.ts'
import { putFile } from '../../../simulator/cluster/k3s.ts'
import { makeCluster as makeSimulated } from '../../../simulator/cluster/make.ts'
import { apiServers } from '../../../simulator/cluster/schedule.ts'
import { kubeletLives } from '../../../simulator/cluster/state.ts'
import { nextEvent } from '../../../simulator/cluster/step.ts'
import { handoverScripts, handoverSections } from '../../../simulator/node/handover.ts'
import { framed } from '../../../simulator/node/sections.ts'
import { eventually, makeCluster } from './cluster.ts'
import { keeper as unit } from './node.ts'

export interface Keeper {
  /** Gives the node's program a request. @returns what waits for its end */
  send(name: string, given: object): () => Promise<{ code: number | string; stdout: string; stderr: string }>
  /** What the ConfigMap names. null: the API is down. */
  setApi(network: string | null): Promise<void>
  setCable(isIn: boolean): Promise<void>
  putFiles(paths: string[]): Promise<void>
  /** Calls `beforeK3s` when the keeper has started, and K3s has not. */
  boot<T>(beforeK3s: () => Promise<T>): Promise<T>
  uptimeMs(): number
  sleep(ms: number): Promise<void>
  /** Waits until the keeper has gone through a whole round that began after the call. */
  round(): Promise<void>
  /** The uptime at which the routes were last seen to change. It is never before the change. */
  switchedMs(): number
  read(): Promise<ReturnType<typeof standing>>
}

/** The halves of the node's pod range, which is the same in both clusters. */
const [lower, upper] = ['10.42.1.0/25', '10.42.1.128/25']

function standing(facts: string, routes: string[]) {
  const { keeperRuns, network, decision, committed } = handoverFamily.parse(parseSections(facts), about)
  const pinned = routes
    .filter((route) => route.includes('/25 '))
    .map((route) => route.replace(/ .*?\b(dev \S+).*/, ' $1'))
  return { keeperRuns, network, decision, committed, routes: pinned.sort() }
}

/** Notes when `look` begins to give another value. */
function changesOf(look: () => string | undefined, uptimeMs: () => number) {
  let [last, atMs] = [look(), 0]
  return () => {
    const now = look()
    if (now !== last) [last, atMs] = [now, uptimeMs()]
    return atMs
  }
}

/** On a node without pods. Nothing stands by yet. */
export async function realKeeper() {
  const cluster = await makeCluster()
  const node = cluster.nodes[1]
  let named: string | null = 'flannel'
  const uptimeMs = () => Math.round(uptime() * 1000)
  // Without starting a program. The kernel writes addresses in hex, last byte first.
  const deviceOf = (hex: string) =>
    new RegExp(`^(\\S+)\\t${hex}\\t.*\\t80FFFFFF\\t`, 'm').exec(
      readFileSync(`/proc/${node.pid}/net/route`, 'utf8'),
    )?.[1]
  const switchedMs = changesOf(() => deviceOf('00012A0A'), uptimeMs)
  const watch = setInterval(switchedMs, 20)
  onTestFinished(() => clearInterval(watch))
  const facts = sectionsScript([handoverFamily.script])
  async function read() {
    let said = ''
    const network = async () => {
      said = await node.must(['sh', '-s'], facts)
      return standing(said, []).network
    }
    // A switch has put the routes back before it has ended.
    await eventually(network).not.toBeNull()
    return standing(said, (await node.sh('ip route show proto 197')).split('\n'))
  }

  const keeper: Keeper = {
    send(name, given) {
      const sent = name === 'stand-by' ? node.tell(name, given) : Promise.resolve()
      const ending = sent.then(() => node.attempt([name, given]))
      return () => ending
    },
    async setApi(network) {
      named = network
      await cluster.decide(network)
    },
    setCable: async (isIn) => void (await cluster.outside.sh(`ip link set ${node.name} ${isIn ? 'up' : 'down'}`)),
    putFiles: async (paths) => void (await node.sh(paths.map((path) => `install -D /dev/null ${path}`).join('\n'))),
    async boot(beforeK3s) {
      await node.sh(`systemctl stop ${unit}; rm -r /run/cni-migrate*; ip link delete cilium_host`)
      await node.setFlannel(false)
      // The keeper reaches the API through the node's own K3s.
      await cluster.decide(null)
      await node.sh(`systemctl restart ${unit}`)
      const seen = await beforeK3s()
      await node.setFlannel(true)
      await cluster.decide(named)
      return seen
    },
    uptimeMs,
    sleep: (ms) => sleep(ms),
    // Each round puts back a missing route. The first of the two may have begun before the call.
    async round() {
      for (const _ of ['first', 'second']) {
        await node.sh(`ip route flush exact ${upper}`)
        await eventually(() => deviceOf('80012A0A')).toBeDefined()
      }
    },
    switchedMs,
    read,
  }
  return { keeper, standBy: node.commands.standBy }
}

/** On the agent of a cluster with one server. */
export function simulatedKeeper(): Keeper {
  const state = makeSimulated({ servers: 1, agents: 1, hostPort: false, flags: 'nowhere' }, 1)
  const { s1: server, a1: node } = state.nodes
  const uptimeMs = () => state.nowMs - node.bootedMs
  const switchedMs = changesOf(() => node.routes.find((route) => route.startsWith(lower)), uptimeMs)
  function runUntil(isOver: () => boolean) {
    reconcile(state)
    for (switchedMs(); !isOver(); switchedMs()) nextEvent(state)
  }
  async function pass(ms: number) {
    const untilMs = state.nowMs + ms
    runUntil(() => !(state.events[0]?.atMs <= untilMs))
    advanceTo(state, untilMs)
  }
  function setDecision(network: string) {
    for (const object of decisionObjects(network as Network))
      state.objects[`${object.kind} ${object.metadata.namespace}/${object.metadata.name}`] = object
  }
  setDecision('flannel')

  return {
    send(name, given) {
      const ended = handoverScripts.handover(state, node, { args: [name], input: JSON.stringify(given), text: '' })
      const endMs = state.nowMs + ended.tookMs
      return () => pass(endMs - state.nowMs).then(() => ended)
    },
    async setApi(network) {
      if (network === null) return end(server, 'inactive')
      setDecision(network)
      start(state, server)
      runUntil(() => apiServers(state).length > 0 && kubeletLives(node))
    },
    async setCable(isIn) {
      if (isIn) repairCut(state, node)
      else node.cutOffs.push({ fromMs: state.nowMs, toMs: null })
    },
    async putFiles(paths) {
      for (const path of paths) putFile(node, path, '')
    },
    async boot(beforeK3s) {
      powerOff(state, node, 1_000)
      runUntil(() => node.powered)
      const seen = await beforeK3s()
      runUntil(() => kubeletLives(node))
      return seen
    },
    uptimeMs,
    sleep: pass,
    round: () => pass(1_000),
    switchedMs,
    read: async () => standing(framed(handoverSections(state, node)), node.routes),
  }
}
