import { oneOf } from '../random.ts'
import {
  agentSettings,
  ciliumKinds,
  configKey,
  configOf,
  hasAgent,
  helmJob,
  putOthersAside,
  reconcileEnvoy,
  recordKey,
  releaseRecord,
  removeKind,
  routingNow,
  settingsOn,
  startAgent,
  syncRoutes,
  taintUnready,
  valuesOfJob,
} from './cilium.ts'
import { beginCut, bootGuard, repairCut, watchGuard } from './guard.ts'
import { switchNow } from './handover.ts'
import { becomeActive, execWords, networkInForce, portIsTaken, removeLink, serverSettings, unitFile } from './k3s.ts'
import { keep, startKeeper } from './keeper.ts'
import { balancerActs, reconcileBalancers } from './load-balancer.ts'
import { collectDead, makeSandbox, sandboxOf, stopSandbox } from './pods.ts'
import { apiServers, due, electionMs, hasQuorum, memberVotes } from './schedule.ts'
import { reconcileServiceLb } from './service-lb.ts'
import {
  type ClusterState,
  hasEndpoint,
  kubeletLives,
  type NodeState,
  type PodState,
  podKey,
  reachesApi,
} from './state.ts'
import { endPod, reconcileReplacements, scheduleReplacements } from './workloads.ts'

/** By hand. */
const switchedOffMs = 5_000
const heartbeatEveryMs = 10_000

/** Moves the time on. Living kubelets and controllers renew their leases as it passes. */
export function advanceTo(state: ClusterState, atMs: number): void {
  // Several times a second is enough for a lease.
  const isTooSoon = state.large !== undefined && Math.floor(atMs / 250) <= Math.floor(state.nowMs / 250)
  const isApiUp = !isTooSoon && apiServers(state).length > 0
  state.nowMs = Math.max(state.nowMs, atMs)
  if (!isApiUp) return
  if (state.control.led) state.control.renewedMs = state.nowMs
  const beatMs = Math.floor(state.nowMs / heartbeatEveryMs) * heartbeatEveryMs
  for (const name in state.nodes) {
    const node = state.nodes[name]
    if (kubeletLives(node) && reachesApi(node)) node.heartbeatMs = beatMs
  }
}

/** After an event that may have changed something. */
export function react(state: ClusterState, key = ''): void {
  if (!state.large || key === 'reconcile') reconcile(state)
  else if (!key.startsWith('keeper:')) due(state, 'reconcile', 250)
}

/** Looks at everything and starts what has to happen: controllers look at levels, not at edges. */
export function reconcile(state: ClusterState): void {
  const isApiUp = apiServers(state).length > 0
  for (const node of Object.values(state.nodes)) reconcileUnit(state, node, isApiUp)
  if (!isApiUp) state.control.led = false
  else if (!state.control.led) due(state, 'lead', 3_000, 15_000)
  if (state.control.led) reconcileChart(state)
  reconcileReplacements(state)
  if (isApiUp) for (const node of Object.values(state.nodes)) taintUnready(state, node)
  reconcileBalancers(state)
  reconcileServiceLb(state)
  const podsOf = Map.groupBy(state.pods, ({ node }) => node)
  for (const node of Object.values(state.nodes))
    if (kubeletLives(node)) reconcileNode(state, node, podsOf.get(node.name) ?? [], isApiUp && reachesApi(node))
}

function reconcileUnit(state: ClusterState, node: NodeState, isApiUp: boolean): void {
  const { phase } = node.unit
  if (!node.powered) return
  if (phase === 'auto-restart') due(state, `restart:${node.name}`, 5_000)
  if (phase === 'starting' && node.role === 'agent' && isApiUp) due(state, `active:${node.name}`, 2_000, 4_000)
  if (node.role === 'agent') return
  if (phase === 'starting') {
    if (node.etcdSinceMs === null) due(state, `etcd:${node.name}`, 500, 1_500)
    else if (node.etcdCutOff) return
    else if (!memberVotes(state, node)) due(state, `vote:${node.name}`, electionMs)
    else if (hasQuorum(state)) due(state, `active:${node.name}`, 2_000, 6_000)
  }
  if (phase === 'active' && !node.etcdCutOff && !memberVotes(state, node)) due(state, `vote:${node.name}`, electionMs)
  if (phase === 'active' && !hasQuorum(state)) due(state, `lost:${node.name}`, 10_000)
}

function reconcileChart(state: ClusterState): void {
  const { release } = state.cilium
  if (helmJob(state) !== null && !state.helmFails) due(state, 'helm', 2_000, 15_000)
  if (release === null || state.cilium.withoutAgents) return
  if (state.cilium.observed < state.cilium.generation) due(state, 'observe', 300, 800)
  if (state.cilium.operatorReady === 0) due(state, 'operator', 3_000, 6_000)
}

function reconcileNode(state: ClusterState, node: NodeState, pods: readonly PodState[], isApiUp: boolean): void {
  const { release, generation, observed, agents } = state.cilium
  const agent = agents[node.name]
  const isWanted = hasAgent(state, node)
  if (isApiUp) {
    reconcileEnvoy(state, node)
    if (agent && (!isWanted || agent.terminating)) due(state, `agent-gone:${node.name}`, 500, 2_000)
    if (isWanted && release !== null && observed === generation) {
      const { template, strategy } = release.settings
      // One at a time once it is there: maxUnavailable is 1. With another strategy only who is deleted comes back otherwise.
      const mayRoll = strategy === 'RollingUpdate' && Object.values(agents).every((one) => one.ready)
      if (agent && agent.template !== template && mayRoll) agent.ready = false
      // A pod that is not ready is replaced at once.
      const isOutdated = node.agentCrashes && strategy === 'RollingUpdate' && agent?.template !== template
      if (!agent || isOutdated) due(state, `agent:${node.name}`, 4_000, 8_000)
    }
    if (isWanted && agent && !agent.ready && !node.agentCrashes && !agent.stuck)
      due(state, `agent:${node.name}`, 4_000, 8_000)
  }
  node.nodeReady = networkInForce(node) !== null
  collectDead(state, node)
  for (const pod of pods) {
    const sandbox = sandboxOf(node, pod)
    if (pod.deleted && isApiUp) due(state, `deleted:${podKey(pod)}`, 1_000, 3_000)
    else if (!sandbox) due(state, `sandbox:${podKey(pod)}`, 400, 1_200)
    else if (!pod.ready) due(state, `ready:${podKey(pod)}`, 500, 2_000)
    if (isApiUp) reportStatus(state, pod, sandbox?.ip ?? (pod.hostNetwork ? node.address : null))
  }
}

/** The kubelet tells the API; everybody who writes rules about pods hears of it. */
function reportStatus(state: ClusterState, pod: PodState, ip: string | null): void {
  if (pod.status.ip !== ip) for (const node of Object.values(state.nodes)) node.kubeRouter.dirty = true
  pod.status = { ip, ready: pod.ready }
}

const podOf = (state: ClusterState, key: string): PodState | undefined => state.pods.find((pod) => podKey(pod) === key)

/** What was on its way has come; whether it still can happen is looked at now. */
export function happen(state: ClusterState, key: string): void {
  delete state.pending[key]
  const at = key.indexOf(':')
  const [what, of] = at < 0 ? [key, ''] : [key.slice(0, at), key.slice(at + 1)]
  const node = state.nodes[of]
  const pod = node ? undefined : podOf(state, of)
  if (what === 'balancer') balancerActs(state, of)
  else if (node) ofNode(state, what, node)
  else if (pod) ofPod(state, what, pod)
  else if (what === 'lead' && apiServers(state).length > 0) {
    state.control = { led: true, renewedMs: state.nowMs }
  } else if (what === 'kind') removeKind(state, of)
  else if (what === 'scheduler') scheduleReplacements(state)
  else if (what === 'routes') syncRoutes(state)
  else if (what === 'observe') state.cilium.observed = state.cilium.generation
  else if (what === 'operator' && state.cilium.release !== null && state.control.led && !state.cilium.withoutAgents) {
    state.cilium.operatorReady = Math.min(2, Object.keys(state.nodes).length)
    state.cilium.kinds = [...new Set([...state.cilium.kinds, ...Object.keys(ciliumKinds)])]
  } else if (what === 'helm' && state.control.led && !state.helmFails) runHelm(state)
}

function runHelm(state: ClusterState): void {
  const key = 'HelmChart kube-system/cilium'
  const chart = state.objects[key]
  if (!chart) return
  const { cilium } = state
  delete cilium.withoutOperator
  if (chart.metadata.deletionTimestamp !== undefined) {
    cilium.release = null
    cilium.operatorReady = 0
    delete state.objects[key]
    delete state.objects[configKey]
    delete state.objects[recordKey]
    return
  }
  const { version = '' } = chart.spec as { version?: string }
  const valuesContent = valuesOfJob(state.objects)
  // Keys that somebody else added are nobody's to remove: helm merges what it made, what it makes and what is there.
  const known = cilium.release === null ? {} : (configOf(cilium.release.values).data as object)
  const live = Object.entries((state.objects[configKey]?.data as object | undefined) ?? {})
  const strangers = Object.fromEntries(live.filter(([name]) => !(name in known)))
  const config = configOf(valuesContent)
  cilium.release = { version, values: valuesContent, settings: agentSettings(valuesContent) }
  state.objects[configKey] = { ...config, data: { ...strangers, ...(config.data as object) } }
  state.objects[recordKey] = releaseRecord(version, valuesContent)
  cilium.withoutAgents = false
  cilium.generation += 1
}

function ofNode(state: ClusterState, what: string, node: NodeState): void {
  const { unit } = node
  if (what === 'power-on') powerOn(state, node)
  if (what === 'power-switch') powerOff(state, node, switchedOffMs)
  if (what === 'clock-set') node.clockSkewMs = 0
  if (what === 'disk-freed') node.diskFull = false
  if (what === 'plugged-in') repairCut(state, node)
  if (!node.powered) return
  if (what === 'keeper') keep(state, node)
  if (what === 'switch' && node.handover) switchNow(state, node, node.handover)
  if (what === 'guard') watchGuard(state, node)
  if (what === 'etcd' && unit.phase === 'starting') node.etcdSinceMs = state.nowMs
  if (what === 'restart' && unit.phase === 'auto-restart') start(state, node)
  if (what === 'active' && unit.phase === 'starting') whenReady(state, node)
  if (what === 'lost' && unit.phase === 'active' && !hasQuorum(state)) end(node, 'auto-restart')
  if (!kubeletLives(node)) return
  if (what === 'agent-gone' && state.cilium.agents[node.name]?.terminating) delete state.cilium.agents[node.name]
  if (what === 'agent-gone' && !hasAgent(state, node)) {
    delete state.cilium.agents[node.name]
    delete state.cilium.enforcing[node.name]
    delete state.cilium.opened[node.name]
    // The only thing of an agent's that goes with it.
    removeLink(node, 'lxc_health')
  }
  if (what === 'agent') runAgent(state, node)
  if (what === 'kubelet-stops') {
    const sandbox = node.sandboxes.find(({ id, ready }) => ready && id === node.kubeletStops)
    if (sandbox) stopSandbox(state, node, sandbox)
    delete node.kubeletStops
  }
}

function runAgent(state: ClusterState, node: NodeState): void {
  const { release, agents } = state.cilium
  if (release === null || !hasAgent(state, node)) return
  if (node.agentHeld || !reachesApi(node) || apiServers(state).length === 0) return
  const former = agents[node.name]
  // After a boot, a pod that nobody has replaced keeps its template, and reads cilium-config again.
  const { stage, template } = former && release.settings.strategy === 'OnDelete' ? former : release.settings
  const isNew = former?.template !== template
  const config = state.objects[configKey]?.data as Record<string, string>
  const { badValues } = state.cilium
  const isBad = badValues && `${template}${release.settings.options}`.includes(badValues.word)
  if (node.agentCrashes || isBad) {
    // Its pod is there. It makes nothing on the node, and what an earlier agent made stays.
    const serial = ++state.lastId
    agents[node.name] = { stage, template, serial, ready: false, native: false, carries: false, exclusiveIn: null }
    if (isBad) agents[node.name].stuck = { how: badValues.how, sinceMs: state.nowMs }
    return
  }
  const routing = routingNow(state)
  if (routing === null) return
  // While a deleted pod is replaced, Cilium's programs stay on the node.
  if (!(node.name in state.cilium.enforcing))
    state.cilium.arrivals.push({ node: node.name, after: Object.keys(agents) })
  const settings = settingsOn(state, node, release.settings)
  startAgent(state, node, settings, routing)
  if (node.agentCuts && isNew) {
    node.agentCuts = false
    beginCut(state, node)
    return
  }
  const { customConf, enforces, exclusive, confDir } = settings
  if (isNew) state.lastId += 1
  agents[node.name] = {
    native: routing.native,
    unmasqueraded: routing.unmasqueraded,
    stage,
    template,
    config,
    ready: true,
    carries: !customConf,
    serial: isNew ? state.lastId : former.serial,
    exclusiveIn: exclusive && !customConf ? confDir : null,
  }
  const wereOpen = state.cilium.enforcing[node.name] === false
  if (enforces && wereOpen)
    state.cilium.opened[node.name] = node.sandboxes.filter(({ network }) => network === 'cilium').map(({ pod }) => pod)
  state.cilium.enforcing[node.name] = enforces
  if (!state.cilium.withoutOperator) node.ciliumIsUp = true
  if (state.large) due(state, 'routes', 100)
  else syncRoutes(state)
  for (const sandbox of node.sandboxes)
    if (sandbox.ready && hasEndpoint(sandbox)) state.cilium.endpoints[sandbox.pod] = sandbox.ip ?? ''
}

function whenReady(state: ClusterState, node: NodeState): void {
  const runs = node.role === 'server' ? node.begunWith : agentSettingsFrom(state)
  const isPossible = node.role === 'server' ? hasQuorum(state) && memberVotes(state, node) : runs !== null
  if (!isPossible || runs === null) return
  // K3s also ends when flannel can't write /run/flannel/subnet.env (pkg/agent/flannel/flannel.go).
  if (runs.flannel && (portIsTaken(node) || node.runFull)) end(node, 'auto-restart')
  else {
    becomeActive(state, node, runs)
    const { exclusiveIn = null, ready = false } = state.cilium.agents[node.name] ?? {}
    if (exclusiveIn !== null && ready) putOthersAside(node, exclusiveIn)
  }
}

/** An agent takes flannel, the policy controller and kube-proxy from one server, once, when it starts (pkg/agent/config/config.go). */
function agentSettingsFrom(state: ClusterState): NodeState['runs'] {
  const [first, ...others] = apiServers(state)
  if (first === undefined) return null
  const server =
    state.dials === 'any'
      ? oneOf(state, [first, ...others])
      : (others.find(({ name }) => name === state.dials) ?? first)
  return server.runs ? { ...server.runs, args: ['agent'] } : null
}

export function start(state: ClusterState, node: NodeState): void {
  if (node.unit.phase === 'active' || node.unit.phase === 'starting') return
  node.unit.phase = 'starting'
  node.unit.starts += 1
  if (node.manifest && !node.manifest.isSkipped) node.manifest.isEdited = false
  node.unit.sinceMs = state.nowMs
  node.etcdSinceMs = null
  node.begunWith = node.role === 'server' ? serverSettings(node) : null
  if (node.k3sFails) end(node, 'auto-restart')
}

/**
 * K3s has ended; pods, links and rules stay. A K3s with flannel ends with an error.
 */
export function end(node: NodeState, phase: 'failed' | 'inactive' | 'auto-restart'): void {
  node.unit.phase = phase
  node.unit.lastResult = phase === 'inactive' ? 'success' : 'exit-code'
  node.etcdSinceMs = null
}

function ofPod(state: ClusterState, what: string, pod: PodState): void {
  const node = state.nodes[pod.node]
  if (!node || !kubeletLives(node)) return
  const sandbox = sandboxOf(node, pod)
  if (what === 'deleted') endPod(state, pod)
  if (what === 'sandbox' && !sandbox) makeSandbox(state, node, pod)
  if (what === 'ready' && sandbox) pod.ready = true
}

/** Somebody pulls the node's cable, and plugs it in again. */
export function cutOff(state: ClusterState, node: NodeState, forMs: number): void {
  beginCut(state, node)
  due(state, `plugged-in:${node.name}`, forMs / state.pace)
}

/** The power fails: what lies in memory is gone, what lies on disk stays. `Infinity`: until `powerOn`. */
export function powerOff(state: ClusterState, node: NodeState, forMs: number): void {
  if (!node.powered) return
  node.powered = false
  repairCut(state, node)
  node.etcdSinceMs = null
  node.unit.phase = 'inactive'
  if (Number.isFinite(forMs)) due(state, `power-on:${node.name}`, forMs / state.pace)
  const ofBoot = state.boot[node.name]
  node.links = structuredClone(ofBoot?.links ?? [])
  node.routes = [...(ofBoot?.routes ?? [])]
  node.rules = [...(ofBoot?.rules ?? [])]
  node.tables = structuredClone(ofBoot?.tables ?? [])
  node.ipsets = structuredClone(ofBoot?.ipsets ?? [])
  node.units = []
  delete node.runFull
  // Policy maps are in the kernel's memory.
  delete state.cilium.opened[node.name]
  if (node.handover) node.handover = { ...node.handover, network: null, proposal: null, switches: [] }
  for (const sandbox of node.sandboxes) {
    sandbox.ready = false
    sandbox.stoppedMs ??= state.nowMs
  }
  for (const path of Object.keys(node.files)) if (path.startsWith('/run/')) delete node.files[path]
  for (const pod of state.pods) if (pod.node === node.name) pod.ready = false
  const agent = state.cilium.agents[node.name]
  if (agent) agent.ready = false
  delete agent?.stuck
}

export function powerOn(state: ClusterState, node: NodeState): void {
  node.powered = true
  node.boots += 1
  node.bootedMs = state.nowMs
  bootGuard(state, node)
  startKeeper(state, node)
  node.unit.words = execWords(node.files[unitFile(node)]?.text ?? '')
  start(state, node)
}
