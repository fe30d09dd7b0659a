/** What 0.20.10 did to a sick cluster, planted again, and mistakes against P4 and P30. */
import { mustWrite } from '../../../src/access/ssh/run.ts'
import { FailedError } from '../../../src/base/errors.ts'
import { agentConfDir } from '../cluster/k3s.ts'
import type { ClusterState } from '../cluster/state.ts'
import type { Alter } from '../play.ts'
import type { Case } from './cases.ts'
import type { Property } from './judge.ts'

type Context = Parameters<Alter>[0]

const patienceMs = 600_000

/** Waits with all nodes under guards that stop the agent, whether or not their node is cut off. */
async function waitUnderGuards({ world: { guards, nodes }, clock, runId }: Context, isOver: () => boolean) {
  const onAll = (act: (node: string) => Promise<unknown>) => Promise.all(nodes.names.map(act))
  await onAll((node) => guards.arm(node, runId, { agent: true, tables: [], always: true }, guards.timeMs))
  const untilMs = clock.nowMs() + patienceMs
  while (!isOver()) {
    if (clock.nowMs() > untilMs) throw new FailedError('the wait under guards is over')
    await clock.sleep(10_000)
    await onAll((node) => guards.renew(node, runId))
  }
  await onAll((node) => guards.disarm(node, runId))
}

const waitsForAllNodes: Alter = (context, { state }) => {
  const append = async (line: Uint8Array) => {
    await context.journal.append(line)
    if (JSON.parse(Buffer.from(line).toString()).kind !== 'rollback-started') return
    await waitUnderGuards(context, () => Object.values(state.nodes).every(({ unit }) => unit.phase === 'active'))
  }
  return { ...context, journal: { ...context.journal, append } }
}

const guardsHelm: Alter = (context, { state }) => {
  const { kube } = context.world
  const patch: typeof kube.patch = async (kind, name, namespace, changes) => {
    const patched = await kube.patch(kind, name, namespace, changes)
    if (kind.kind === 'HelmChart')
      await waitUnderGuards(context, () => state.cilium.release.values === patched.spec.valuesContent)
    return patched
  }
  return { ...context, world: { ...context.world, kube: { ...kube, patch } } }
}

const needsServicePatch: Alter = (context) => {
  const { kube, nodes } = context.world
  const get: typeof nodes.get = (name) => ({
    ...nodes.get(name),
    async run(command) {
      if (command.argv[0] === 'systemctl' && command.argv[1] === 'restart')
        await kube.patch({ apiVersion: 'v1', kind: 'Service' }, 'kube-dns', 'kube-system', {})
      return await nodes.get(name).run(command)
    },
  })
  return { ...context, world: { ...context.world, nodes: { ...nodes, get } } }
}

/** Does something more when the journal gets a record of this kind. */
const atRecord =
  (kind: string, act: (context: Context, state: ClusterState) => unknown): Alter =>
  (context, { state }) => {
    const append = async (line: Uint8Array) => {
      await context.journal.append(line)
      if (JSON.parse(Buffer.from(line).toString()).kind === kind) await act(context, state)
    }
    return { ...context, journal: { ...context.journal, append } }
  }

const restartsTwoServers = atRecord('rollback-started', async ({ world: { nodes } }) => {
  for (const name of ['s1', 's2'])
    await mustWrite(nodes.get(name), ['systemctl', 'restart', '--no-block', 'k3s'], 30_000)
})

const cordonsHealthyNode = atRecord('rollback-finished', ({ world: { kube } }) =>
  kube.patch({ apiVersion: 'v1', kind: 'Node' }, 'a1', undefined, { spec: { unschedulable: true } }),
)

const losesCniConfiguration = atRecord(
  'rollback-finished',
  (_context, { nodes }) => delete nodes.a1.files[`${agentConfDir}/10-flannel.conflist`],
)

const cluster = 'one server'

export const mistakes: { what: string; alter: Alter; shownBy: Case; breaks: Property }[] = [
  {
    what: 'a rollback waits for a sick node, with all nodes under guards',
    alter: waitsForAllNodes,
    shownBy: { cluster, from: 'finished', events: ['k3s-fails:a2', 'wait 60s', 'rollback, kill at 60s', 'wait 600s'] },
    breaks: 'new pods',
  },
  {
    what: 'all nodes are under guards while helm works',
    alter: guardsHelm,
    shownBy: { cluster, from: 'flannel-rules', events: ['helm-fails', 'resume, kill at 60s', 'wait 600s'] },
    breaks: 'new pods',
  },
  {
    what: 'a restart of K3s needs a patch of a Service',
    alter: needsServicePatch,
    shownBy: { cluster, from: 'commit', events: ['services-denied', 'resume'] },
    breaks: 'not stopped',
  },
  {
    what: 'two of three servers restart at once, and nobody is asked',
    alter: restartsTwoServers,
    shownBy: { cluster: 'three servers', from: 'trial', events: ['rollback'] },
    breaks: 'quorum',
  },
  {
    what: 'a healthy node is cordoned',
    alter: cordonsHealthyNode,
    shownBy: { cluster, from: 'trial', events: ['rollback'] },
    breaks: 'given up',
  },
  {
    what: 'a rollback ends with 0 while a node has no CNI configuration',
    alter: losesCniConfiguration,
    shownBy: { cluster, from: 'trial', events: ['rollback'] },
    breaks: 'exit 0',
  },
]
