/** What the gate does to one cluster, from flannel to native routing without kube-proxy, and back. */
import { exitCodes } from '../../src/base/errors.ts'
import type { Backend } from '../../src/cluster/flannel/network.ts'
import type { Lab } from '../../src/lab/lab.ts'
import type { Operator } from '../../test/lab/support/default-k3s/operator.ts'
import { accept, editInventory } from '../../test/lab/support/edit-inventory.ts'
import { onNode } from '../../test/lab/support/lab-access.ts'
import { addNamesakes, namesakesTouched } from '../../test/lab/support/namesakes.ts'
import { noticed } from '../in-place/judge.ts'
import { addWorkload as addMatrix } from '../matrix/workload.ts'
import { acceptedDoor, closeDoors, type Doors } from './doors.ts'
import { addEntrances, type Entrances, holdEntrances } from './entrances.ts'
import { leftovers, nothingOnNodes, ofFlannel, probed } from './judges.ts'
import type { Judged, PlannedPart } from './report.ts'
import { trialBesideEnd } from './trial-and-end.ts'
import {
  agentsSay,
  backAndForth,
  initWith,
  matrixAt,
  planWay,
  resumeUntil,
  rollbackPart,
  stageParts,
  timeUntil,
  toTrialKilled,
  type Way,
} from './way.ts'
import { type EndTap, tapWire } from './wiretap.ts'
import { addProbedPods } from './workload.ts'

/** host-gw routes natively from the start, and WireGuard needs its tunnel. */
const valuesFor = (backend: Backend) => ({
  kubeProxyReplacement: true,
  // The matrix calls ClusterIPs from outside, so the plan asks for the second.
  bpf: { masquerade: true, lbExternalClusterIP: true },
  envoy: { enabled: false },
  l7Proxy: false,
  ...(backend === 'vxlan' && { routingMode: 'native', autoDirectNodeRoutes: true }),
})

interface Start extends Way {
  backend: Backend
  doors: Doors
  entrances: Entrances
  endTap: EndTap
}

/** Only after a plan has asked for it. */
async function acceptDoor(operator: Operator): Promise<void> {
  const said = await operator.ends(exitCodes.blocked, ['plan'])
  if (!said.replaceAll(/\s+/g, ' ').includes(acceptedDoor))
    throw new Error(`the plan does not ask to accept ${acceptedDoor}:\n${said}`)
  editInventory(operator, (inventory) => inventory.addIn(['flows', 'accept'], acceptedDoor))
}

interface Wanted {
  backend: Backend
  /** Gets what runs until the gate ends. */
  probes: AsyncDisposableStack
}

export async function prepare(lab: Lab, operator: Operator, { backend, probes }: Wanted): Promise<Start> {
  await initWith(operator, valuesFor(backend))
  // The nodes have no firewall.
  if (backend === 'wireguard-native') accept(operator, 'wireguard-untested', 'outside -> open:nodes:8473/udp')
  const doors = probes.use(await closeDoors(lab))
  await Promise.all([addProbedPods(lab), addMatrix(lab), addNamesakes(lab), addEntrances(lab)])
  await acceptDoor(operator)
  const way = await planWay(lab, operator)
  return { ...way, backend, doors, entrances: probes.use(await holdEntrances(lab)), endTap: await tapWire(lab) }
}

async function payloadOnWire({ backend, endTap }: Start): Promise<Judged> {
  const { frames, marked, missed } = await endTap()
  const isEncrypted = backend === 'wireguard-native'
  return {
    problems: [
      ...(missed > 0 ? [`the capture missed ${missed} frames`] : []),
      ...(frames < 1_000 ? [`the capture has only ${frames} frames`] : []),
      ...(isEncrypted && marked > 0 ? [`${marked} frames showed the pods' payload`] : []),
      ...(!isEncrypted && marked === 0 ? ['the capture does not find the payload where it is in clear text'] : []),
    ],
    figures: { frames, framesWithPayload: marked },
  }
}

export function partsFrom(start: Start, afterCommit: readonly PlannedPart[]): PlannedPart[] {
  const { lab, operator, plan, backend } = start
  const until = (step: string) => resumeUntil(start, step)
  const unnoticed = (work: () => Promise<unknown>) => () => probed(lab, work, noticed)
  const matrix = (stop: string) => matrixAt(start, stop, plan)
  const routing = backend === 'wireguard-native' ? /Network: Tunnel.*Host: BPF/ : /Network: Native.*Host: BPF/
  const restarts = stageParts(start, [() => agentsSay(start, [routing])])
  const trialAndEnd = trialBesideEnd(lab, operator)
  const allClosed = () => start.doors.judge(false)
  const stillHeld = start.entrances.judge
  const othersClosed = () => start.doors.judge(true)
  const servicesAt = restarts.findIndex(({ stages }) => stages?.includes('services'))

  const crashesOfK3s = (node: string) => onNode(lab, node, "journalctl -q -u 'k3s*' | grep 'Main process exited' || :")

  return [
    {
      id: 'trial',
      title: 'to the trial, killed and resumed',
      stages: ['move'],
      checks: [unnoticed(() => toTrialKilled(start)), stillHeld, matrix('trial'), trialAndEnd.inTrial, allClosed],
    },
    {
      id: 'switch',
      title: 'the switch back and forth',
      stages: ['move'],
      checks: [unnoticed(() => backAndForth(start)), stillHeld, () => nothingOnNodes(lab, crashesOfK3s), allClosed],
    },
    {
      id: 'commit',
      title: 'the commit',
      stages: ['move'],
      checks: [
        unnoticed(() => until('move')),
        timeUntil(start, 'move'),
        stillHeld,
        leftovers(lab, ofFlannel),
        matrix('move'),
        trialAndEnd.atEnd,
        allClosed,
      ],
    },
    ...afterCommit,
    ...restarts.map((part, at) => ({ ...part, checks: [...part.checks, at < servicesAt ? allClosed : othersClosed] })),
    rollbackPart(start, () => addProbedPods(lab), [othersClosed]),
    {
      id: 'throughout',
      title: 'the wire, pods that imitate the agent, and closed ports at the end',
      checks: [() => payloadOnWire(start), async () => ({ problems: await namesakesTouched(lab) }), allClosed],
    },
  ]
}
