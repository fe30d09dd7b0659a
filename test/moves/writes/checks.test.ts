import { expect, test } from 'vitest'
import { cluster } from '../../cluster/firewall/cluster.ts'
import { judgedIn } from '../../support/rules.ts'

const denied = 'admission webhook "w.io" denied the request'
const names = ['service-interrupted:shop/web']

function said(effects: string[], { refusal = denied, probed = true, made = [] } = {}) {
  const facts = { ...cluster(), writes: [{ purpose: 'service', object: 'Service shop/web', refusal }] }
  for (const pod of facts.kube.pods) pod.probed = probed
  return judgedIn('writes-allowed', effects, facts, { made }).map(({ level, accept }) => accept ?? level)
}

test.each([
  ['a denial', {}, names],
  ['no answer', { refusal: 'no answer in 35 s' }, 'warns'],
  ['pods without probes', { probed: false }, 'warns'],
])('a Service that cannot be kept through a restart: %s', (_, given, expected) =>
  expect(said(['keeps-services'], given)).toEqual([expected]),
)

test('a run that does not restart K3s node by node needs no such write', () =>
  expect(said(['applies-your-values'])).toEqual(['fine']))

test('a denial that has begun in the trial stops the commit, and nothing after it', () => {
  const made = [{ operation: 'switch', target: 'cluster', change: {} }]
  expect(said(['ends-trial', 'keeps-services'], { made })).toEqual([names])
  expect(said(['keeps-services'], { made })).toEqual([])
})
