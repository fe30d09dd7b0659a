import { expect, test } from 'vitest'
import { goneHostPorts, hostPortsOf } from '../../../src/changes/cleanup/owners.ts'
import { ownedBy } from '../../../src/changes/cleanup/purge.ts'
import { someNode } from '../../support/some-facts.ts'

const id = (letter: string) => letter.repeat(64)
const chainOf = (letter: string) => `CNI-DN-${letter.repeat(21)}`

/** A node where these sandboxes have a host port, and where containerd lists those as running. */
function nodeWith(mapped: readonly string[], ready: readonly string[]) {
  const node = someNode('s1', 0, 'server')
  const entry = (of: string) =>
    `-A CNI-HOSTPORT-DNAT -p tcp -m comment --comment "dnat name: \\"cbr0\\" id: \\"${id(of)}\\"" -m multiport --dports 80 -j ${chainOf(of)}`
  const nat = [
    '*nat',
    ':PREROUTING ACCEPT [0:0]',
    ...['CNI-HOSTPORT-DNAT', ...mapped.map(chainOf)].map((chain) => `:${chain} - [0:0]`),
    '-A PREROUTING -m addrtype --dst-type LOCAL -j CNI-HOSTPORT-DNAT',
    ...mapped.map(entry),
    'COMMIT',
    '',
  ].join('\n')
  const [pattern] = node.sandboxes ?? []
  if (!pattern) throw new Error('the example has no sandbox to copy')
  return {
    ...node,
    netfilter: { ...node.netfilter, rulesets: { ...node.netfilter.rulesets, 'ip-nft': nat }, ipsets: '' },
    sandboxes: ready.map((of) => ({ ...pattern, id: id(of), ready: true })),
  }
}

const chainsIn = (node: ReturnType<typeof nodeWith>, before: ReturnType<typeof nodeWith>) =>
  ownedBy(node, goneHostPorts(before))?.rulesets['ip-nft']?.nat?.chains

test('a host port of a pod that is just starting stays', () => {
  const before = nodeWith(['a'], ['a'])
  expect(chainsIn(nodeWith(['a', 'b'], []), before)).toEqual([chainOf('a')])
  expect(chainsIn(nodeWith(['a', 'b'], ['b']), before)).toEqual([chainOf('a')])
  expect(chainsIn(nodeWith(['b'], []), before)).toBeUndefined()
})

test('the shared chains are removed with the last host port', () => {
  const before = nodeWith(['a', 'b'], ['a', 'b'])
  expect(chainsIn(nodeWith(['a', 'b'], []), before)).toContain('CNI-HOSTPORT-DNAT')
  expect(chainsIn(nodeWith(['a', 'b'], ['b']), before)).toEqual([chainOf('a')])
})

test('a rule is in the way of a later one for the same port, unless that is for another address', () => {
  const node = nodeWith(['a', 'b'], [])
  const inTheWay = () => hostPortsOf(node).map(({ isInTheWay }) => isInTheWay)
  expect(inTheWay()).toEqual([true, false])
  const dnat = `-A ${chainOf('b')} -d 192.168.77.5/32 -p tcp -m tcp --dport 80 -j DNAT --to-destination 10.42.0.9:80`
  node.netfilter.rulesets['ip-nft'] = node.netfilter.rulesets['ip-nft'].replace('COMMIT', `${dnat}\nCOMMIT`)
  expect(inTheWay()).toEqual([false, false])
})
