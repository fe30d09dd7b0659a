/** The clusters that fall sick, and the moment at which something befalls a command. */
import { inventoryOf } from '../base.ts'
import { inPlace } from '../campaign.ts'
import { makeCluster } from '../cluster/make.ts'
import type { ClusterState } from '../cluster/state.ts'
import type { OperatorProcess } from '../operator/process.ts'
import { Site } from '../owner/site.ts'
import { Simulation } from '../simulation.ts'

/** With these, `run` goes on after the move, through the stages up to native routing without kube-proxy. */
const values = {
  kubeProxyReplacement: true,
  bpf: { masquerade: true },
  routingMode: 'native',
  autoDirectNodeRoutes: true,
  envoy: { enabled: false },
}

/** Three nodes on flannel: s1, a1 and a2. With three servers, four: s1 to s3, and a1. */
export function flannelSite(servers: 1 | 3, hasStages: boolean): Site {
  const scenario = { ...inPlace, servers, agents: servers === 1 ? 2 : 1 }
  const inventory = inventoryOf(scenario)
  const site = new Site(new Simulation(makeCluster(scenario, 1)), inventory)
  return hasStages ? withValues(site) : site
}

/** The owner names a values file in the inventory. */
export function withValues(site: Site): Site {
  const wanted = { file: 'values.yaml', values, lines: {}, release: {} }
  site.inventory = { ...site.inventory, cilium: { ...site.inventory.cilium, wanted } }
  return site
}

/**
 * Of a command: `40s` after its start, at its `12th` write, at a fault point such as `task.afterApply:commit`, or as soon as K3s
 * runs with flannel on a node, or on so many: `flannel:s1`, `flannel:2`.
 */
export type Moment = string

function hasFlannel({ nodes }: ClusterState, which: string): boolean {
  if (!/^\d+$/.test(which)) return nodes[which].runs.flannel
  return Object.values(nodes).filter(({ runs }) => runs.flannel).length >= Number(which)
}

/** Has each happen once, in the next command, if that lasts so long. */
export function atMoments(simulation: Simulation, troubles: [Moment, (process: OperatorProcess) => void][]): void {
  const { state, trace } = simulation
  const startMs = state.nowMs
  let [waiting, writes, read] = [troubles, 0, trace.length]
  simulation.onInstant = (process, point) => {
    for (; read < trace.length; read++) if (trace[read].kind === 'sent') writes += 1
    const isNow = (moment: Moment): boolean => {
      const [, count, unit] = /^(\d+)(s|th)$/.exec(moment) ?? []
      if (moment.startsWith('flannel:')) return hasFlannel(state, moment.slice('flannel:'.length))
      if (unit === undefined) return moment === point
      return (unit === 's' ? (state.nowMs - startMs) / 1000 : writes) >= Number(count)
    }
    const now = waiting.filter(([moment]) => isNow(moment))
    waiting = waiting.filter((one) => !now.includes(one))
    for (const [, trouble] of now) trouble(process)
  }
}
