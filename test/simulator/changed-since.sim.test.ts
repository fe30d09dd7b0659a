import { expect, test } from 'vitest'
import { prepare } from './base.ts'
import { scenarios } from './campaign.ts'
import { configFile } from './cluster/k3s.ts'
import { namespaced } from './cluster/make.ts'
import { arrive, play, runState, unaltered } from './play.ts'

test('a rollback keeps what people have changed since the run', async () => {
  const [staged] = scenarios
  const base = await prepare({ ...staged, flags: 'config' })
  const simulation = base.simulation.fork()
  const { state } = simulation
  // Tetragon's, with the same ending as Cilium's.
  state.cilium.kinds = ['tracingpolicies']
  expect(await play(simulation, base, 'forward', 'stop', unaltered)).toBe('finished')
  await simulation.idle(60_000)

  const policy = {
    apiVersion: 'cilium.io/v2',
    kind: 'CiliumNetworkPolicy',
    metadata: { namespace: 'shop', name: 'own' },
  }
  state.objects['CiliumNetworkPolicy shop/own'] = policy
  const jobs = Object.values(state.objects).filter(({ kind }) => kind === 'CronJob')
  expect(jobs.length).toBeGreaterThan(0)
  for (const job of jobs) Object.assign(job.spec as object, { suspend: true })
  const files = state.nodes.s1?.files ?? {}
  const edited = Object.entries(files).flatMap(([path, file]) => {
    if (!/rancher\/k3s\/config.*\.yaml$/.test(path) || !/flannel-backend/.test(file.text)) return []
    file.text += 'tls-san: new.example.org\n'
    return path
  })
  expect(edited).not.toEqual([])

  expect(await play(simulation, base, 'back', 'stop', unaltered)).toEqual({
    error: expect.stringContaining('"cilium-policy-ends:shop/own"'),
  })
  // Such a policy only allows what kube-router allows.
  Object.assign(policy.metadata, { labels: { 'app.kubernetes.io/managed-by': 'cni-migrate' } })
  expect(await play(simulation, base, 'back', 'stop', unaltered)).toBe('rolled-back')
  expect(state.cilium.kinds.toSorted()).toEqual(['ciliumnetworkpolicies', 'tracingpolicies'])
  expect(state.objects['CiliumNetworkPolicy shop/own']).toEqual(policy)
  expect(jobs.map(({ metadata: { namespace, name } }) => state.objects[`CronJob ${namespace}/${name}`]?.spec)).toEqual(
    jobs.map(() => expect.objectContaining({ suspend: true })),
  )
  for (const path of edited) {
    expect(files[path]?.text).toContain('tls-san: new.example.org')
    expect(files[path]?.text).not.toContain('flannel-backend: none')
  }
  const notes = (await runState(simulation)).notes.map(({ message }) => message).join('\n')
  expect(notes).toContain('was changed after the run')
  expect(notes).toContain(
    '1 objects of the kind CiliumNetworkPolicy were created after Cilium was installed. They stay',
  )
})

test('the rollback of a finished move names what its restarts would harm, and that of an interrupted move only what K3s would change', async () => {
  const base = await prepare({ ...scenarios[0], servers: 1, agents: 1, flags: 'config' })
  const unfinished = base.simulation.fork()
  expect(await arrive(unfinished, base, 'forward', base.run.plan.steps.at(-2).stepId)).toBe('arrived')
  const finished = unfinished.fork()
  expect(await arrive(finished, base, 'forward')).toBe('arrived')
  const lastStep = `"stepId":"${base.run.plan.steps.at(-1).stepId}"`
  unfinished.onInstant = (process) => unfinished.disk.journal.lines.at(-1).includes(lastStep) && process.die()
  expect(await arrive(unfinished, base, 'forward')).toBe('killed')
  unfinished.onInstant = () => undefined
  for (const { state } of [unfinished, finished]) {
    const { objects, nodes } = state
    nodes.s1.onDisk = { version: 'v1.32.1+k3s1', token: 'changed' }
    nodes.s1.files[configFile].text += 'with-node-id: true\n'
    const status = { disruptionsAllowed: 0, expectedPods: 1 }
    objects['PodDisruptionBudget shop/db'] = {
      ...namespaced('policy/v1', 'PodDisruptionBudget', 'shop', 'db', {}),
      status,
    }
    const spec = { nodeName: 'a1', restartPolicy: 'Never', containers: [] }
    objects['Pod shop/once'] = {
      apiVersion: 'v1',
      kind: 'Pod',
      metadata: { namespace: 'shop', name: 'once', uid: 'once' },
      spec,
      status: { phase: 'Pending' },
    }
    const volume = { csi: { driver: 'driver.longhorn.io' } }
    objects['PersistentVolume data'] = {
      apiVersion: 'v1',
      kind: 'PersistentVolume',
      metadata: { name: 'data' },
      spec: volume,
    }
  }
  const rollBack = (simulation, accept: string[]) =>
    arrive(simulation, { ...base, run: { ...base.run, inventory: { ...base.run.inventory, accept } } }, 'back')

  const refusal = await rollBack(finished, [])
  const names = [...refusal.matchAll(/add to accept in the inventory: "(.*)"/g)].map(([, name]) => name)
  const ofK3s = ['k3s-release-changes:s1', 'node-renamed:s1', 'token-changed:s1']
  const ofPods = ['pod-ends:shop/once', 'budget-ignored:shop/db', 'policies-paused', 'volume-fails:data']
  expect(new Set(names), refusal).toEqual(new Set([...ofK3s, ...ofPods]))
  expect((await runState(finished)).finished).toBe('done')
  expect(await rollBack(finished, names)).toBe('arrived')
  expect(await rollBack(unfinished, [])).toContain('k3s-release-changes:s1')
  expect(await rollBack(unfinished, ofK3s)).toBe('arrived')
})
