/** What 0.20.10 did to a sick cluster, planted again. None shows while all is well. */
import { FailedError } from '../../../src/base/errors.ts'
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
    shownBy: { cluster, from: 'trial', events: ['services-denied', 'resume'] },
    breaks: 'not stopped',
  },
]
