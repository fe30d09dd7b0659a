/** What the gate does to one cluster, from flannel to native routing without kube-proxy, and back. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { stringify } from 'yaml'
import { exitCodes } from '../../src/base/errors.ts'
import type { Backend } from '../../src/cluster/flannel/network.ts'
import type { PlannedStep } from '../../src/engine/model.ts'
import { readPlanFile } from '../../src/engine/plan-file.ts'
import type { Lab } from '../../src/lab/lab.ts'
import type { Operator } from '../../test/lab/support/default-k3s/operator.ts'
import { kubectl } from '../../test/lab/support/default-k3s/ways.ts'
import { editInventory } from '../../test/lab/support/edit-inventory.ts'
import { onNode } from '../../test/lab/support/lab-access.ts'
import { addNamesakes, namesakesTouched } from '../../test/lab/support/namesakes.ts'
import { traces } from '../../test/lab/support/traces.ts'
import { noticed, unannounced } from '../in-place/judge.ts'
import type { Recording } from '../matrix/outcome.ts'
import { addWorkload as addMatrix } from '../matrix/workload.ts'
import { acceptedDoor, closeDoors, type Doors } from './doors.ts'
import { addEntrances, type Entrances, holdEntrances } from './entrances.ts'
import {
  asOnFlannel,
  followsK3sRestart,
  leftovers,
  nothingOnNodes,
  ofFlannel,
  probed,
  recordings,
  routesOf,
  startedInRestart,
} from './judges.ts'
import { addOldHosts } from './old-hosts.ts'
import type { Judged, PlannedPart } from './report.ts'
import type { Preparation } from './result.ts'
import { trialBesideEnd } from './trial-and-end.ts'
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

/** The cluster on flannel, and what `migrate` has said of its move. */
interface Start {
  lab: Lab
  backend: Backend
  operator: Operator
  plan: string
  steps: readonly PlannedStep[]
  flannel: readonly Recording[]
  routes: string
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
  oldIptables: readonly Preparation[] | undefined
  /** Gets what runs until the gate ends. */
  probes: AsyncDisposableStack
}

export async function prepare(lab: Lab, operator: Operator, { backend, oldIptables, probes }: Wanted): Promise<Start> {
  writeFileSync(join(operator.home, 'values.yaml'), stringify(valuesFor(backend)))
  // Cilium up to 1.19.4 needs this beside a policy with an ipBlock (CVE-2026-56743).
  const values = { clustermesh: { policyDefaultLocalCluster: false } }
  await operator.init({ podCidr: 'keep', valuesFile: 'values.yaml', values })
  if (oldIptables) await addOldHosts(lab, operator, oldIptables)
  const doors = probes.use(await closeDoors(lab))
  await Promise.all([addProbedPods(lab), addMatrix(lab), addNamesakes(lab), addEntrances(lab)])
  await acceptDoor(operator)
  const file = join(operator.home, 'plan.json')
  const plan = await operator.must('plan', '--verbose', '-o', file)
  const { steps } = (await readPlanFile(file)).plan
  const flannel = await recordings(lab, operator, 'flannel')
  // A workload that does not work would compare as equal, too.
  const fates = flannel.flatMap(({ cells }) => Object.values(cells).map(({ fate }) => fate))
  if (fates.filter((fate) => fate.startsWith('arrives')).length < fates.length / 3)
    throw new Error("on flannel, less than a third of the matrix's cells arrive")
  return {
    lab,
    backend,
    operator,
    plan,
    steps,
    flannel,
    doors,
    entrances: probes.use(await holdEntrances(lab)),
    routes: await routesOf(lab),
    endTap: await tapWire(lab),
  }
}

/** The stages after the move. Those that share a restart are one part. */
function restartsOf(steps: readonly PlannedStep[]): { stages: string[]; announced: string }[] {
  const later = steps.filter(({ phaseId, stage }) => stage !== undefined && phaseId !== 'move')
  const restarts: ReturnType<typeof restartsOf> = []
  for (const [id, own] of Map.groupBy(later, ({ phaseId }) => phaseId)) {
    if (own.length === 1) restarts.at(-1)?.stages.push(id)
    else restarts.push({ stages: [id], announced: own.flatMap(({ outage }) => outage?.what ?? []).join('\n') })
  }
  return restarts
}

async function agentsAsWanted({ lab, backend }: Start): Promise<Judged> {
  const status = await kubectl(lab, '-n kube-system exec daemonset/cilium -c cilium-agent -- cilium-dbg status')
  const routing = backend === 'wireguard-native' ? /Network: Tunnel.*Host: BPF/ : /Network: Native.*Host: BPF/
  const lacking = [/KubeProxyReplacement:\s+True/, /Masquerading:\s+BPF/, routing].filter((one) => !one.test(status))
  return { problems: lacking.map(({ source }) => `the agent's status lacks ${source}`) }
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
  const { lab, operator, plan, steps, flannel } = start
  const until = (step: string) => operator.ends(exitCodes.stopped, ['resume', '--until', step, '--yes'])
  const unnoticed = (work: () => Promise<unknown>) => () => probed(lab, work, noticed)
  const matrix = (stop: string, words: string) => async () =>
    asOnFlannel(flannel, await recordings(lab, operator, stop), words)
  const restarts = restartsOf(steps)
  const allowed = { mayNewPodsWait: () => followsK3sRestart(operator, plan, Date.now()) }
  const trialAndEnd = trialBesideEnd(lab, operator)
  const allClosed = () => start.doors.judge(false)
  const stillHeld = start.entrances.judge
  const othersClosed = () => start.doors.judge(true)
  const servicesAt = restarts.findIndex(({ stages }) => stages.includes('services'))

  const crashesOfK3s = (node: string) => onNode(lab, node, "journalctl -q -u 'k3s*' | grep 'Main process exited' || :")

  const toTrial = async () => {
    await operator.killedAt('task.afterApply:adopt', 'run', '--yes')
    await until('trial')
  }
  const backAndForth = async () => {
    await operator.must('rollback', '--to', 'before-switch', '--yes')
    await until('trial')
  }
  const stagePart = ({ stages, announced }: (typeof restarts)[number], at: number): PlannedPart => {
    const isLast = at === restarts.length - 1
    const work = () => (isLast ? operator.must('resume', '--yes') : until(stages.at(-1) ?? ''))
    const atEnd = [() => agentsAsWanted(start), leftovers(lab, 'KUBE-SERVICES|CNI-DN|cni-migrate'), matrix('end', plan)]
    return {
      id: `stage-${stages[0]}`,
      title: stages.join(', '),
      stages,
      checks: [
        () => probed(lab, work, (figures) => unannounced(figures, announced, startedInRestart(operator)), allowed),
        ...(isLast ? atEnd : []),
        at < servicesAt ? allClosed : othersClosed,
      ],
    }
  }
  async function rollBack(): Promise<Judged> {
    // A pod with a host port that started without portmap.
    await kubectl(lab, '-n in-place delete pod -l app=door')
    await addProbedPods(lab)
    let said = ''
    const work = async () => {
      said = await operator.must('rollback', '--yes')
    }
    return await probed(lab, work, (figures) => unannounced(figures, said, startedInRestart(operator)), allowed)
  }
  async function routesAsBefore(): Promise<Judged> {
    const now = await routesOf(lab)
    return { problems: now === start.routes ? [] : [`the routes were:\n${start.routes}\nand are:\n${now}`] }
  }

  return [
    {
      id: 'trial',
      title: 'to the trial, killed and resumed',
      stages: ['move'],
      checks: [unnoticed(toTrial), stillHeld, matrix('trial', plan), trialAndEnd.inTrial, allClosed],
    },
    {
      id: 'switch',
      title: 'the switch back and forth',
      stages: ['move'],
      checks: [unnoticed(backAndForth), stillHeld, () => nothingOnNodes(lab, crashesOfK3s), allClosed],
    },
    {
      id: 'commit',
      title: 'the commit',
      stages: ['move'],
      checks: [
        unnoticed(() => until('move')),
        stillHeld,
        leftovers(lab, ofFlannel),
        matrix('move', plan),
        trialAndEnd.atEnd,
        allClosed,
      ],
    },
    ...afterCommit,
    ...restarts.map(stagePart),
    {
      id: 'rollback',
      title: 'the rollback to flannel',
      checks: [
        rollBack,
        othersClosed,
        () => nothingOnNodes(lab, (node) => traces(lab, node)),
        routesAsBefore,
        matrix('rollback', ''),
      ],
    },
    {
      id: 'throughout',
      title: 'the wire, pods that imitate the agent, and closed ports at the end',
      checks: [() => payloadOnWire(start), async () => ({ problems: await namesakesTouched(lab) }), allClosed],
    },
  ]
}
