import { expect, test } from 'vitest'
import { prepare } from './base.ts'
import { scenarios } from './campaign.ts'
import { play, runState, unaltered } from './play.ts'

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
    error: expect.stringContaining('the traffic that these forbid: shop/own'),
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
