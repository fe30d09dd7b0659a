import { type Finding, isBlocking } from '../../engine/model.ts'
import { isInstalledByRun } from '../cilium/health.ts'
import type { Facts } from '../facts/facts.ts'
import { flannelAnnotations } from '../flannel/names.ts'
import { runsFlannel } from '../k3s/facts.ts'
import { flagsInForce, onServers } from '../k3s/flag-checks.ts'
import { type About, about, orFine } from '../steps/finding.ts'

/** How to get a backend that is supported, and what that costs. */
function toVxlan(facts: Facts, backend: string | undefined, where = 'flannel-backend'): string {
  if (backend === 'tailscale' || backend === 'extension') return 'stay with flannel'
  const cost = backend?.startsWith('wireguard') ? '. Pod traffic between nodes is then not encrypted' : ''
  return `set ${where} to vxlan and restart K3s ${onServers(facts)}, then on any agents${cost}. Or stay with flannel`
}

/** Why other backends of flannel are not supported (docs/facts/flannel.md#backends). */
const unsupportedBackends: Readonly<Record<string, string>> = {
  'wireguard-native':
    'its interfaces are deleted when K3s stops, and pods on different nodes can no longer reach each other',
  'host-gw': 'its routes have no interface of their own, so they could not be found and removed',
  tailscale: 'its routes belong to Tailscale',
}

/**
 * Only VXLAN's links and routes survive a stop of K3s, and can be removed at the end. Flannel says itself which backend it
 * runs: a file of its own (flannel-conf) or a VPN can replace what the flag says.
 */
export function flannelOverVxlan(facts: Facts): Finding[] {
  const check = about('flannel-vxlan', 'flannel uses VXLAN')
  const backend = Object.values(facts.nodes).find((node) => node.unit.role === 'server')?.k3s.flags['flannel-backend']
  if (backend === undefined) return [check.unknown('no server has a flannel-backend', 'check the flags of the servers')]
  const kind = backend.value.split('=')[0] ?? ''
  if (kind === 'none') return flannelOffByRun(facts, check)
  if (kind !== 'vxlan')
    return [
      check.blocks(
        `flannel-backend is ${kind}, which is not supported: ${unsupportedBackends[kind] ?? 'it is not known here'}`,
        toVxlan(facts, kind),
      ),
    ]
  const found = Object.values(facts.nodes).flatMap(({ name, k3s }) => {
    const own = facts.kube.nodes.find((one) => one.name === name)?.annotations[backendAnnotation]
    const file = k3s.flags['flannel-conf']?.value
    if (own === undefined && file === undefined) return []
    if (own === 'vxlan') return []
    const what = own === undefined ? 'flannel does not say which backend it runs' : `flannel runs ${own}`
    return check
      .on(name)
      .blocks(
        `${what} on ${name}, although flannel-backend is vxlan${file === undefined ? '' : `: it reads ${file}`}`,
        toVxlan(facts, own, file === undefined ? 'flannel-backend' : `the backend in ${file}`),
      )
  })
  return orFine(found, check, backend.from)
}

/**
 * Without K3s' own flannel, another CNI carries the pods, unless an earlier run switched flannel off: a run installs Cilium
 * first, or can only be resumed.
 */
function flannelOffByRun(facts: Facts, here: About): Finding[] {
  if (isInstalledByRun(facts)) return [here.fine('flannel is off already, and Cilium was installed by migrate')]
  const running = Object.values(facts.nodes).find((node) => node.unit.role === 'server' && runsFlannel(node))
  // That finding names the same edit.
  if (running !== undefined && flagsInForce(facts).some(isBlocking)) return []
  if (running !== undefined)
    return [
      here.blocks(
        `flannel-backend is none in ${running.k3s.flags['flannel-backend']?.from}, but K3s on ${running.name} still runs flannel`,
        `undo the edit, for example "flannel-backend: vxlan". Do not restart K3s before: pods would have no network`,
      ),
    ]
  const { chart, daemonSet } = facts.kube.cilium
  return [
    chart === null && daemonSet === null
      ? here.blocks(
          "flannel-backend is none, and Cilium is not installed: pods have a network that is not K3s' own flannel. This move knows only that one",
          'stay with the present network. If a run was stopped half-way: migrate resume, or migrate rollback. If that run has lost a node for good: migrate plan --runbook cilium-to-flannel',
        )
      : here.blocks(
          'flannel-backend is none, and this Cilium was not installed by migrate. The move would replace all its values, also for encryption and BGP',
          'stay with this Cilium. To change only its routing: migrate plan --runbook routing-mode-change --to native',
        ),
  ]
}

/** Flannel writes it at each start (docs/facts/flannel.md#backends). */
const backendAnnotation = `${flannelAnnotations}backend-type`
