import { expect, test } from 'vitest'
import { knownK3sFaults } from '../../../src/cluster/k3s/known-faults.ts'
import { someFacts } from '../../support/some-facts.ts'

function running(version: string, joined: boolean) {
  const facts = someFacts()
  for (const { k3s } of Object.values(facts.nodes)) {
    k3s.version = version
    if (joined) k3s.flags.server = { value: 'https://192.168.77.11:6443', from: 'default' }
    else delete k3s.flags.server
  }
  return knownK3sFaults(facts).map(({ id, fix }) => [id, fix])
}

test('a fault is named with the release to take, where it touches the cluster', () => {
  expect(running('v1.30.2+k3s2', true)).toEqual([['k3s-snapshot-fault', 'upgrade K3s to 1.30.3 or later first']])
  expect(running('v1.29.4+k3s1', true)).toEqual([['k3s-snapshot-fault', 'upgrade K3s to 1.29.7 or later first']])
  expect(running('v1.29.3+k3s1', true)).toEqual([])
  expect(running('v1.30.2+k3s2', false)).toEqual([])
  expect(running('v1.30.3+k3s1', true)).toEqual([])
})
