import { expect, test } from 'vitest'
import { isBroken, judge } from '../../../src/traffic/judge/judge.ts'
import { readEnded } from '../../../src/traffic/probes/ended-pods.ts'
import { connects, probeState } from '../../../src/traffic/probes/probe-state.ts'
import { clusterFacts } from './cluster-facts.ts'

test('a pod that ends while it is probed is no failure, and one that goes silent is', async () => {
  const names = ['client', 'silent', 'deleted', 'ending']
  const facts = clusterFacts(names.map((name) => ({ namespace: 'shop', name, node: 'n1' })))
  Object.assign(facts.kube, { services: [], cilium: { config: {} } })
  const answer = ({ id }) => {
    const outcome = id.startsWith('node:') || id.includes('>shop/client') ? 'ok' : 'timeout'
    return { id, atMs: 1, durationMs: 1, outcome, said: null, firstByteMs: null }
  }
  const run = async ({ stdin }) => ({
    kind: 'exited',
    code: 0,
    stdout: JSON.stringify({ attempts: JSON.parse(stdin).targets.map(answer) }),
  })
  const pods = [{ uid: 'u0' }, { uid: 'u1' }, { uid: 'u3', deletionTimestamp: '2026-01-01T00:00:00Z' }]
  const list = async ({ kind }) => (kind === 'Pod' ? pods.map((metadata) => ({ metadata })) : [])
  const probed = await probeState({ get: () => ({ run }) }, facts)
  const now = { ...facts, probed, ...(await readEnded({ list }, facts)) }
  const broken = judge(facts, now).filter(isBroken)
  expect(broken.map(({ id, outcomes }) => [id, outcomes.length])).toEqual([['shop/client>shop/silent:8080', 7]])
  expect(probed.policies.filter(connects)).not.toEqual([])
})
