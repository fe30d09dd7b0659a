import { expect, test } from 'vitest'
import { isBlocking } from '../../../src/engine/model.ts'
import { backendKnown } from '../../../src/moves/preflight/flannel-checks.ts'
import { someFacts } from '../../support/some-facts.ts'

function blockers(...spoilers: ((facts) => void)[]): string[] {
  const facts = structuredClone(someFacts())
  for (const node of facts.kube.nodes)
    Object.assign(node.annotations, {
      'flannel.alpha.coreos.com/backend-type': 'vxlan',
      'flannel.alpha.coreos.com/public-ip': node.internalIp,
    })
  for (const spoil of spoilers) spoil(facts)
  return backendKnown(facts, { kind: 'in-place' })
    .filter(isBlocking)
    .map(({ target, detail, fix }) => `${target}: ${detail} => ${fix}`)
}

const nodeOf = ({ kube }, name: string) => kube.nodes.find((node) => node.name === name)
const withFile = ({ nodes }) => Object.assign(nodes.s1.k3s.flags, { 'flannel-conf': { value: '/f.json', from: '/c' } })
const variable =
  (name: string, value: string, version = 'v1.37.4+k3s1') =>
  ({ nodes }) =>
    Object.assign(nodes.s1.k3s, {
      version,
      flannelVariables: { [`K3S_FLANNEL_VXLAN_${name}`]: { value, from: '/env' } },
    })

test.each([
  ['DIRECT_ROUTING', 'true'],
  ['VNI', '4096'],
])('the variable for %s blocks', (name, value) => {
  expect(blockers(variable(name, value))).toEqual([
    expect.stringMatching(
      `^s1: /env on s1 sets K3S_FLANNEL_VXLAN_${name} to ${value}.* => remove K3S_FLANNEL_VXLAN_${name} `,
    ),
  ])
})

test('a variable that changes no route does not block', () => {
  expect(blockers(variable('DIRECT_ROUTING', 'false'))).toEqual([])
  expect(blockers(variable('VNI', '1'))).toEqual([])
  expect(blockers(variable('PORT', '4789'))).toEqual([])
  expect(blockers(variable('VNI', '7', 'v1.37.3+k3s1'))).toEqual([])
  expect(blockers(withFile, variable('VNI', '7'))).toEqual([])
})

test("flannel's own routes show direct routing, wherever it was set", () => {
  const routed = (ending: string) => (facts) => {
    const { podCidr, internalIp } = nodeOf(facts, 'a1')
    facts.nodes.s1.network.routes.push(`${podCidr} via ${internalIp} dev eth0${ending}`)
  }
  expect(blockers(routed(''))).toEqual([
    expect.stringMatching(/^s1: .*directly to a1.* => remove K3S_.*_DIRECT_ROUTING/),
  ])
  expect(blockers(withFile, routed(''))).toEqual([expect.stringContaining('=> remove DirectRouting from /f.json')])
  expect(blockers(routed(' proto kernel'))).toEqual([])
})

test("flannel's annotation shows another id", () => {
  const withId = (id: number) => (facts) => {
    nodeOf(facts, 's1').annotations['flannel.alpha.coreos.com/backend-data'] =
      `{"VNI":${id},"VtepMAC":"02:00:00:00:00:01"}`
  }
  expect(blockers(withFile, withId(10))).toEqual([
    expect.stringMatching(/^s1: .*VXLAN id 10.* => remove VNI from \/f.json/),
  ])
  expect(blockers(withFile, withId(1))).toEqual([])
})
