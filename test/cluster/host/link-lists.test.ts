import { expect, test } from 'vitest'
import { upkeepFamily } from '../../../src/cluster/host/upkeep.ts'
import { about, answered } from '../../collect/sections.ts'

const listsIn = (sections) => upkeepFamily.parse(answered(sections), about).linkLists

test('the lists of ConnMan and dhcpcd are read without comments, and a program that does not run has none', () => {
  expect(listsIn({})).toBeUndefined()
  expect(
    listsIn({
      'upkeep.connman': 'NetworkInterfaceBlacklist = veth,cni, flannel\n',
      'upkeep.dhcpcd': 'denyinterfaces veth* cni0 # not lxc*\n  denyinterfaces flannel.1\nallowinterfaces eth[01]\n',
    }),
  ).toEqual([
    { program: 'connman', denied: ['veth', 'cni', 'flannel'], allowed: [] },
    { program: 'dhcpcd', denied: ['veth*', 'cni0', 'flannel.1'], allowed: ['eth[01]'] },
  ])
})
