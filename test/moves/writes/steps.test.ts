import { expect, test } from 'vitest'
import { builtin } from '../../../src/library/steps.ts'
import { cluster } from '../../cluster/firewall/cluster.ts'
import { onCilium } from '../../support/hosts.ts'
import { keepInventory } from '../../support/kept-facts.ts'

const denied = 'admission webhook "w.io" denied the request'
const names = ['service-interrupted:shop/web']

test.each([
  ['a denial', {}, names],
  ['no answer', { refusal: 'no answer in 35 s' }, undefined],
  ['pods without probes', { probed: false }, undefined],
  ['a run that does not restart K3s', { planned: onCilium({}) }, undefined],
  ['the move node by node', { planned: onCilium({}), nodeByNode: true }, names],
  ['a runbook that does', { planned: onCilium({}), restartsK3s: true }, names],
])('a Service that cannot be kept through a restart: %s', (_, given, accept) => {
  const { refusal = denied, probed = true, planned = cluster(), restartsK3s = false, nodeByNode = false } = given
  const facts = { ...cluster(), writes: [{ purpose: 'service', object: 'Service shop/web', refusal }] }
  for (const pod of facts.kube.pods) pod.probed = probed
  const step = builtin['writes-allowed']({ restartsK3s, nodeByNode })({ inventory: keepInventory, facts: planned })
  const [found] = step.check(facts, {}, {})
  expect([found.level, found.accept]).toEqual([accept ? 'blocks' : 'warns', accept])
})

test('a denial that has begun in the trial stops the commit', () => {
  const toAccept = (refusal: string | null) => {
    const facts = { ...cluster(), writes: [{ purpose: 'service', object: 'Service shop/web', refusal }] }
    for (const pod of facts.kube.pods) pod.probed = true
    const step = builtin['trial-holds']()({ inventory: keepInventory, facts: cluster() })
    expect(step.reads).toContain('writes')
    return step.check(facts, {}, {}).find(({ id }) => id === 'writes-allowed')?.accept
  }
  expect([toAccept(denied), toAccept(null)]).toEqual([names, undefined])
})
