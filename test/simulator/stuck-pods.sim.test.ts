import { expect, test } from 'vitest'
import type { KubeObject } from '../../src/access/kube/api.ts'
import { type Base, planNow, prepare } from './base.ts'
import { scenarios } from './campaign.ts'
import { differences, endStateOf } from './end-state.ts'
import { expectKilledAnywhere } from './killed-anywhere.ts'
import { play, unaltered } from './play.ts'
import type { Simulation } from './simulation.ts'

const before = '2026-01-01T10:00:00Z'
const finalizers = ['gone.example/cleanup']

const pod = (name: string, metadata: object, phase: string): KubeObject => ({
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: {
    name,
    namespace: 'shop',
    uid: `uid-of-${name}`,
    creationTimestamp: before,
    ownerReferences: [{ kind: 'ReplicaSet', name: 'web' }],
    ...metadata,
  } as KubeObject['metadata'],
  spec: { nodeName: 's2', containers: [] },
  status: { phase, reason: 'Evicted' },
})

/** What an incident left, among the pods that run. */
const planted: KubeObject[] = [
  pod('evicted', {}, 'Failed'),
  pod('bare', { ownerReferences: [] }, 'Failed'),
  pod('held', { deletionTimestamp: before, deletionGracePeriodSeconds: 30, finalizers }, 'Running'),
  {
    apiVersion: 'v1',
    kind: 'Namespace',
    spec: { finalizers: ['kubernetes'] },
    metadata: { name: 'old', uid: 'uid-of-old', deletionTimestamp: before },
  },
  // Kubernetes deletes the other namespace as soon as it is empty, so only this one is left for the last step.
  {
    apiVersion: 'v1',
    kind: 'Namespace',
    spec: { finalizers },
    metadata: { name: 'abandoned', uid: 'uid-of-abandoned', deletionTimestamp: before },
  },
  {
    apiVersion: 'v1',
    kind: 'ConfigMap',
    data: { key: 's3cret-of-old' },
    metadata: { name: 'left', namespace: 'old', uid: 'uid-of-left', deletionTimestamp: before, finalizers },
  },
]

interface Hanging {
  simulation: Simulation
  base: Base
}

async function hanging(accept = ['finalizer-removed:gone.example/cleanup']): Promise<Hanging> {
  const [scenario] = scenarios
  if (scenario === undefined) throw new Error('no such scenario')
  const base = await prepare(scenario)
  const simulation = base.simulation.fork()
  for (const object of planted) {
    const { name, namespace = '' } = object.metadata
    simulation.state.objects[`${object.kind} ${namespace}/${name}`] = object
  }
  const inventory = { ...base.run.inventory, accept: [...base.run.inventory.accept, ...accept] }
  const planned = await planNow(simulation, inventory, 'stuck-pods', {})
  return { simulation, base: { ...base, simulation, run: { ...base.run, ...planned, inventory, runId: 'stuck' } } }
}

const left = ({ state }: Simulation) =>
  planted.filter(({ metadata: { uid } }) => Object.values(state.objects).some((one) => one.metadata.uid === uid))

test('removes the stuck objects, and nothing else', async () => {
  const { simulation, base } = await hanging()
  const origin = endStateOf(simulation.state)
  // A tenant's pods that never start are named, and left alone.
  expect(
    base.run.plan.findings.filter(({ level, detail }) => level !== 'fine' && !detail.startsWith('tenant/')),
  ).toMatchObject([{ id: 'finalizers-kept', kind: 'note' }])
  expect(await play(simulation, base, 'forward', 'stop', unaltered)).toBe('finished')
  expect(left(simulation)).toEqual([])
  const gone = differences(origin, endStateOf(simulation.state))
  expect(gone.filter((line) => !planted.some(({ metadata }) => line.includes(metadata.name)))).toEqual([])
  expect(JSON.stringify(base.run)).not.toContain('s3cret-of-old')
  const again = await planNow(simulation, base.run.inventory, 'stuck-pods', {})
  expect(again.plan.steps.flatMap(({ stepId, tasks }) => (tasks.length > 0 ? [stepId] : []))).toEqual([])
})

test('without acceptance, it removes no finalizer, and frees the other pods', async () => {
  const { simulation, base } = await hanging([])
  expect(await play(simulation, base, 'forward', 'stop', unaltered)).toBe('finished')
  expect(left(simulation).map(({ metadata }) => metadata.name)).toEqual(['held', 'old', 'abandoned', 'left'])
})

test('killed anywhere and resumed at once, it ends in the same state without drift', async () => {
  const { simulation, base } = await hanging()
  await expectKilledAnywhere(simulation, base, { tries: ['stop'] })
})
