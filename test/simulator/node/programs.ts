import { hostRequests } from '../../../src/cluster/host/requests.ts'
import { configDigest } from '../../../src/moves/waves/outdated.ts'
import { removeLeftovers } from '../cluster/cilium.ts'
import { end, start } from '../cluster/evolve.ts'
import { execWords, removeLink, unitFile } from '../cluster/k3s.ts'
import { syncPolicies } from '../cluster/kube-router.ts'
import { destroySets, restoreTables } from '../cluster/netfilter.ts'
import { mapHostPortsAgain, stopSandbox } from '../cluster/pods.ts'
import { due, hasQuorum } from '../cluster/schedule.ts'
import { type ClusterState, kubeletLives, type NodeState } from '../cluster/state.ts'
import { answered, carryingOut, type Ended, failed, type Handler, noSpace, said } from './answer.ts'
import { mkdirs } from './files.ts'

const unknown = (program: string, args: readonly string[]): never => {
  throw new Error(`the simulator does not know ${program} ${args.join(' ')}`)
}

const systemctl: Handler = (state, node, { args }) => {
  const [verb, ...rest] = args
  const unit = rest.at(-1)
  if (verb === 'daemon-reload') {
    if (node.runFull)
      return failed('Failed to reload daemon: Refusing to reload, not enough space available on /run/systemd.')
    node.unit.words = execWords(node.files[unitFile(node)]?.text ?? '')
    return said('', 200)
  }
  if (unit !== node.unit.name) return unknown('systemctl', args)
  if ((verb === 'start' || verb === 'restart') && rest[0] === '--no-block') {
    const { phase } = node.unit
    if (verb === 'restart' && (phase === 'active' || phase === 'starting')) end(node, 'inactive')
    start(state, node)
    return said('', 20)
  }
  if (verb !== 'stop' || rest.length !== 1) return unknown('systemctl', args)
  const { phase } = node.unit
  if (phase === 'inactive' || phase === 'failed') return said('', 20)
  end(node, phase === 'active' && node.runs?.flannel ? 'failed' : 'inactive')
  return said('', 1_500)
}

const ip: Handler = (_state, node, { args }) => {
  const [object, verb, link = ''] = args
  if (object !== 'link' || verb !== 'delete') return unknown('ip', args)
  if (!node.links.some(({ name }) => name === link)) return failed(`Cannot find device "${link}"`)
  removeLink(node, link)
  return said('')
}

const ipsetRestore: Handler = (_state, node, { input }) => {
  const problem = destroySets(node, input)
  return problem === null ? said('') : failed(problem)
}

const k3s: Handler = (state, node, call) => {
  const [command, verb, ...rest] = call.args.filter((arg) => !arg.startsWith('--timeout='))
  if (command === 'etcd-snapshot' && verb === 'save' && rest[0] === '--name') {
    if (!kubeletLives(node) || !hasQuorum(state)) return failed('connection refused')
    if (node.diskFull) return noSpace
    const folder = '/var/lib/rancher/k3s/server/db/snapshots'
    const seconds = Math.floor((state.nowMs + node.clockSkewMs) / 1000)
    mkdirs(node, folder)
    const text = `snapshot of ${Object.keys(state.objects).length} objects`
    node.files[`${folder}/${rest[1]}-${node.name}-${seconds}`] = { text, mode: 0o600, modifiedS: seconds }
    return said('', 1_000)
  }
  if (command !== 'crictl') return unknown('k3s', call.args)
  if (!kubeletLives(node)) return failed('containerd: connection refused')
  if (verb === 'pull') {
    if (node.diskFull) return noSpace
    if (!node.images.includes(rest[0] ?? '')) node.images.push(rest[0] ?? '')
    return said('', 3_000)
  }
  if (verb === 'rmi') {
    node.images = node.images.filter((image) => !rest.includes(image))
    return said('', 200)
  }
  return verb === 'stopp' ? stopSandboxes(state, node, rest) : unknown('k3s', call.args)
}

/** Ends at the first sandbox that it cannot stop, as the real crictl does. */
function stopSandboxes(state: ClusterState, node: NodeState, ids: readonly string[]): Ended {
  for (const id of ids) {
    const sandbox = node.sandboxes.find((one) => one.id === id)
    if (!sandbox) return failed(`pod sandbox ${id}: not found`)
    if (sandbox.ready && node.kubeletStops === 'next') {
      node.kubeletStops = id
      due(state, `kubelet-stops:${node.name}`, 800, 2_000)
    }
    if (node.kubeletStops === id) return failed(`failed (delete): opening netns of ${id}: no such file or directory`)
    if (sandbox.ready) stopSandbox(state, node, sandbox)
  }
  return said('', 500)
}

const rm: Handler = (_state, node, { args }) => {
  const [force, end, ...paths] = args
  if (force !== '-f' || end !== '--') return unknown('rm', args)
  for (const path of paths) delete node.files[path]
  return said('')
}

const watchingQuorum =
  (handler: Handler): Handler =>
  (state, node, call) => {
    const hadQuorum = hasQuorum(state)
    const ended = handler(state, node, call)
    if (hadQuorum && !hasQuorum(state))
      state.quorumLosses = [...(state.quorumLosses ?? []), { node: node.name, atMs: state.nowMs }]
    return ended
  }

export const programs: Readonly<Record<string, Handler>> = { systemctl: watchingQuorum(systemctl), ip, k3s, rm }

const iptablesRestore: Handler = (state, node, { args: [ruleset], input }) => {
  if (ruleset !== 'ip-nft') throw new Error(`the simulated nodes have no rule set ${ruleset}`)
  syncPolicies(state, node)
  const problem = restoreTables(node, input)
  return problem === null ? said('', 50) : failed(problem.said, problem.code)
}

const forgetResults: Handler = (_state, node, { args }) => {
  for (const path of Object.keys(node.files))
    if (args.some((network) => path.startsWith(`/var/lib/cni/results/${network}-`))) delete node.files[path]
  return said('')
}

const forgetContainers: Handler = (_state, node, { args }) => {
  for (const [path, file] of Object.entries(node.files)) {
    const isOfOne = args.some(
      (id) =>
        path.startsWith(`/var/lib/cni/results/cbr0-${id}-`) ||
        path === `/var/lib/cni/flannel/${id}` ||
        (path.startsWith('/var/lib/cni/networks/cbr0/') && file.text.startsWith(id)),
    )
    if (isOfOne) delete node.files[path]
  }
  return said('')
}

const giveCniBack: Handler = (_state, node, { args: [confDir = '', own = '', ...strangers] }) => {
  delete node.files[`${confDir}/${own}`]
  for (const [path, file] of Object.entries(node.files)) {
    if (!path.startsWith(`${confDir}/`) || !path.endsWith('.cilium_bak') || strangers.includes(path)) continue
    node.files[path.slice(0, -'.cilium_bak'.length)] ??= file
    delete node.files[path]
  }
  return said('')
}

const ciliumLeftovers = (state: ClusterState, node: NodeState, { kept }): Ended => {
  removeLeftovers(node, kept)
  // An agent that still runs makes them again.
  const isAlive = state.cilium.agents[node.name] !== undefined
  node.ciliumServes &&= isAlive
  return isAlive ? failed('4 links of Cilium are still there') : answered({}, 200)
}

const stopEach: Handler = (state, node, { args: [_pause, ...ids] }) =>
  kubeletLives(node)
    ? said(ids.map((id) => stopSandboxes(state, node, [id.replace('!', '')]).stderr).join(''), 500)
    : said('containerd: connection refused')

/** Whatever has filled them does not take the new room. */
const makeRoom: Handler = (_state, node) => {
  const plugin = '/opt/cni/bin/cilium-cni'
  const made = [...(node.runFull ? ['run'] : []), ...(node.diskFull && node.files[plugin] ? ['disk'] : [])]
  delete node.runFull
  if (made.includes('disk')) {
    delete node.files[plugin]
    node.diskFull = false
  }
  return said(made.map((place) => `${place}\n`).join(''))
}

export const changeScripts: Readonly<Record<string, Handler>> = {
  'make-room': makeRoom,
  'end-agent'({ cilium }, { name }) {
    if (cilium.agents[name]) cilium.agents[name].ready = false
    return said('')
  },
  'stop-sandboxes': stopEach,
  // The simulated agents write no log.
  'agent-config'({ cilium }, { name }) {
    const { ready, config } = cilium.agents[name] ?? {}
    return said(ready && config ? `${configDigest(config)}  -\n` : '')
  },
  'agent-logs': () => said(''),
  'ask-repository': () => said('0\n'),
  'hold-start'(_state, { manifest }, { args }) {
    if (manifest && args.includes('skip=coredns.yaml')) manifest.isSkipped = true
    return said('')
  },
  'release-start'(_state, { manifest }) {
    if (manifest) manifest.isSkipped = false
    return said('')
  },
  'ask-pool': () => said('done\n'),
  'ask-job-image': () => said('rancher/klipper-helm:v0.9.14-build20260210\n'),
  'ipset-restore': ipsetRestore,
  'iptables-add': iptablesRestore,
  'iptables-remove': iptablesRestore,
  ...carryingOut(hostRequests, {
    'try-needs': () => answered({ unmet: [] }, 200),
    'cilium-leftovers': ciliumLeftovers,
    'portmap-again'(state, node, { network }) {
      mapHostPortsAgain(state, node, network)
      return answered({})
    },
    // Simulated agents change rules, routes and programs in one moment, so nothing has to stand in.
    'copy-routes': () => answered({}),
    'drop-copied-routes': () => answered({}),
    'free-devices': () => answered({}),
    // A simulated node has only tables that were there before, and its agent sets no sysctl.
    'empty-raw-table': () => answered({}),
    'restore-sysctls': () => answered({}),
    'apply-policies-again'(state, node) {
      delete state.cilium.opened[node.name]
      return answered({}, 4_000)
    },
  }),
  masquerade: () => said(''),
  'forget-results': forgetResults,
  'forget-containers': forgetContainers,
  'give-cni-back': giveCniBack,
}
