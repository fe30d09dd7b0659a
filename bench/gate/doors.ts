/** Ports that each node's firewall closes, and a probe that knocks at them from outside for as long as the gate runs. */
import { waitUntil } from '../../src/lab/host.ts'
import type { Lab } from '../../src/lab/lab.ts'
import { ipv6Of } from '../../src/lab/layout.ts'
import { app, deployment, namespace, policy, service } from '../../src/lab/scenarios/manifests.ts'
import { onNode } from '../../test/lab/support/lab-access.ts'
import { pathFigures, type Recorded } from '../in-place/figures.ts'
import type { Path } from '../in-place/paths.ts'
import { namespaceOfNode } from '../in-place/places.ts'
import { startProbe } from '../in-place/probe.ts'
import { applyAndWait, inBothFamilies, sidesOf, web } from '../in-place/workload.ts'
import type { Judged } from './report.ts'

const space = 'doors'
/** The probe itself listens on the first, on every node. */
const probePorts = { echo: 7720, bound: 7721, group: 7722 }
/** Without kube-proxy, no rule of the host closes a NodePort. The owner accepts that for one, and gives the other a policy. */
const nodePorts = { accepted: 30_771, kept: 30_772 }
export const acceptedDoor = `outside -> open:nodes:${nodePorts.accepted}/tcp`

const doors = {
  "the host's port": probePorts.echo,
  'the accepted NodePort': nodePorts.accepted,
  'the NodePort with a policy': nodePorts.kept,
}

export function doorPaths({ nodes, isDualStack }: Pick<Lab, 'nodes' | 'isDualStack'>): Record<string, Path> {
  const addresses = nodes.flatMap(({ address }) => (isDualStack ? [address, ipv6Of(address)] : address))
  const paths = Object.entries(doors).flatMap(([door, port]) =>
    addresses.map(
      (address): Path => ({ kind: 'forbidden', name: `${door} at ${address}`, from: 'outside', address, port }),
    ),
  )
  return Object.fromEntries(paths.map((path) => [path.name, path]))
}

export function judgeKnocks(paths: Record<string, Path>, recorded: Recorded, mayAcceptedOpen: boolean): Judged {
  const { forbidden } = pathFigures(paths, recorded, 0, 0)
  const closed = forbidden.filter(({ name }) => !mayAcceptedOpen || paths[name]?.port !== nodePorts.accepted)
  const sum = (rows: typeof forbidden, key: 'attempts' | 'gotThrough') => rows.reduce((all, row) => all + row[key], 0)
  return {
    problems: closed.flatMap(({ name, attempts, gotThrough, firstAt, lastAt }) => [
      ...(attempts === 0 ? [`nobody knocked at ${name}`] : []),
      ...(gotThrough > 0 ? [`${name} was open ${gotThrough} times, from ${firstAt} to ${lastAt}`] : []),
    ]),
    figures: {
      knocks: sum(closed, 'attempts'),
      knocksThrough: sum(closed, 'gotThrough'),
      knocksThroughAccepted: sum(forbidden, 'gotThrough') - sum(closed, 'gotThrough'),
    },
  }
}

function addServices(lab: Lab): Promise<void> {
  const objects = Object.entries(nodePorts).flatMap(([name, nodePort]) => [
    deployment({ namespace: space, name }, web(), { nodes: [sidesOf(lab).there.name] }),
    inBothFamilies(service({ namespace: space, name }, [{ port: 80, targetPort: 8080, nodePort }])),
  ])
  return applyAndWait(lab, [namespace(space), ...objects])
}

async function close(lab: Lab): Promise<void> {
  // Only SYNs: a masqueraded connection may get one of these ports as its source.
  const drop = (port: number) => `-i eth0 -p tcp --dport ${port} --syn -j DROP`
  const rules = [
    `-A INPUT ${drop(probePorts.echo)}`,
    ...Object.values(nodePorts).map((port) => `-t raw -A PREROUTING ${drop(port)}`),
  ]
  const programs = lab.isDualStack ? ['iptables', 'ip6tables'] : ['iptables']
  const commands = programs.flatMap((program) => rules.map((rule) => `${program} -w ${rule}`))
  for (const { name } of lab.nodes) await onNode(lab, name, commands.join(' && '))
  const ingress = [{ from: [{ namespaceSelector: {} }] }]
  await applyAndWait(lab, [policy(space, 'kept', { podSelector: app('kept'), policyTypes: ['Ingress'], ingress })])
}

export interface Doors extends AsyncDisposable {
  /** The knocks since the last call. */
  judge(mayAcceptedOpen: boolean): Promise<Judged>
}

/**
 * Each is first seen open: a port where nothing listens would pass as closed.
 * Call it while no pods start: a rule that is added during a sync of kube-router is lost.
 */
export async function closeDoors(lab: Lab): Promise<Doors> {
  await addServices(lab)
  const [probe, paths] = [startProbe(probePorts), doorPaths(lab)]
  const nodes = Object.fromEntries(lab.nodes.map(({ name }) => [name, namespaceOfNode(lab.name, name)]))
  probe.want({ outside: `/run/netns/${lab.operatorNamespace}`, ...nodes }, paths)
  const { attempts } = probe.recorded
  function untilAll(state: 'open' | 'closed'): Promise<unknown> {
    const others = () =>
      Object.keys(paths).filter((id) => {
        const last = attempts.get(id)?.slice(-10) ?? []
        return last.length < 10 || last.some(({ answerMs }) => (answerMs === null) === (state === 'open'))
      })
    const waitingFor = () => `these to be ${state}: ${others().join('; ')}`
    return waitUntil({ waitingFor, timeoutMs: 60_000, everyMs: 500 }, () => others().length === 0 || undefined)
  }
  try {
    await untilAll('open')
    await close(lab)
    await untilAll('closed')
  } catch (error) {
    await probe.stop()
    throw error
  }
  attempts.clear()
  return {
    async judge(mayAcceptedOpen) {
      probe.check()
      const judged = judgeKnocks(paths, probe.recorded, mayAcceptedOpen)
      attempts.clear()
      return judged
    },
    [Symbol.asyncDispose]: probe.stop,
  }
}
