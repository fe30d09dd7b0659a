import { expect, test } from 'vitest'
import { isCiliumSet } from '../../../src/cluster/cilium/rules.ts'
import {
  destroyOrder,
  destroyScript,
  parseIpsets,
  printIpsets,
  withoutSets,
} from '../../../src/cluster/netfilter/ipset.ts'
import { isKubeRouterSet } from '../../../src/cluster/netfilter/kube-router.ts'
import { fixture } from './fixtures.ts'

const set = (name: string, type = 'hash:ip') => ({ name, type, lines: [`create ${name} ${type} family inet`] })

test.each(['k3s-1.21.3-hostport.ipset', 'k3s-1.21.3.legacy.ipset', 'kube-router-2.6.3.ipset'])(
  '%s has only sets of kube-router',
  (name) => {
    const sets = parseIpsets(fixture(name))
    expect(printIpsets(sets)).toBe(fixture(name))
    expect(sets.length).toBeGreaterThan(1)
    expect(sets.every(isKubeRouterSet)).toBe(true)
  },
)

test('sets are recognised by their exact names and types', () => {
  const own = ['KUBE-SRC-TAXIWH5GC465FEAO', 'inet6:KUBE-DST-TAXIWH5GC465FEAO', 'TMP-ABCDEFGHIJ234567']
  const others = [
    'KUBE-SRC-mine',
    'KUBE-SRC-TAXIWH5GC465FEAOX',
    'KUBE-LOOP-BACK',
    'TMP-mine',
    'xKUBE-SRC-TAXIWH5GC465FEAO',
    'KUBE-DST',
  ]
  expect(own.map((name) => isKubeRouterSet(set(name)))).toEqual(own.map(() => true))
  expect(others.map((name) => isKubeRouterSet(set(name)))).toEqual(others.map(() => false))
  expect(isKubeRouterSet(set('KUBE-SRC-TAXIWH5GC465FEAO', 'bitmap:port'))).toBe(false)
  expect(['cilium_node_set_v4', 'cilium_node_set_v6', 'cilium_mine'].map((name) => isCiliumSet(set(name)))).toEqual([
    true,
    true,
    false,
  ])
})

test('sets of sets are destroyed first, and the text of other sets does not change', () => {
  const text = 'create a hash:ip family inet\nadd a 10.0.0.1 comment "x y"\ncreate l list:set size 8\nadd l a\n'
  expect(destroyOrder(parseIpsets(text))).toEqual(['l', 'a'])
  expect(destroyScript(['l', 'a'])).toBe('destroy l\ndestroy a\n')
  expect(withoutSets(text, ['l'])).toBe('create a hash:ip family inet\nadd a 10.0.0.1 comment "x y"\n')
})

test('the error for unexpected output has the number of the line', () => {
  expect(() => parseIpsets('create a hash:ip family inet\nadd b 10.0.0.1\n')).toThrow('ipset save, line 2')
  expect(() => parseIpsets('flush a\n')).toThrow('line 1')
})
