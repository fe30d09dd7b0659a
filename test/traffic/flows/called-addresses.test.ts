import { describe, expect, test } from 'vitest'
import { flowsKept } from '../../../src/moves/flows/checks.ts'
import { flowsSchema } from '../../../src/traffic/flows/facts.ts'
import { flowsOf } from '../../../src/traffic/flows/flows.ts'
import { parseTable } from '../../../src/traffic/flows/table.ts'
import { wanting } from '../../support/hosts.ts'
import { cluster, nowMs, recorded } from './shop.ts'

const app = (name: string) => ({ podSelector: { matchLabels: { app: name } } })
const ranges = (...cidrs: string[]) => cidrs.map((cidr) => ({ ipBlock: { cidr } }))
const webMayCall = (...egress: object[]) => cluster([{ ...app('web'), policyTypes: ['Egress'], egress }])

/** With a release that leaves a load balancer's address to kube-proxy. */
const told = (facts, flows) =>
  flowsKept(wanting(null, facts, { version: '1.19.12' }), flowsSchema.parse(flows)).map(
    ({ level, detail }) => `${level}: ${detail}`,
  )
const isFine = [expect.stringMatching(/^fine/)]

describe("a pod's flow to a further address of a node", () => {
  const address = '100.64.0.7'
  function asking(cidrs: string[], { node = 's1', link = 'lo', kind = '', host = address, client = 'web' } = {}) {
    const facts = cluster([{ ...app(client), policyTypes: ['Egress'], egress: [{ to: ranges(...cidrs) }] }])
    const { links } = facts.nodes[node].network
    links.push({ ...links[0], name: link, kind, addresses: [`${address}/32`] })
    const rows = `flow pod:shop/${client} net:100.64.0.0/24 17 53 - 1 0 500 900\nhost ${host}\n`
    const table = parseTable('s1', `clock 1000 2000 0\nrecord 400 1000 0 0\n${rows}`, nowMs)
    return told(facts, flowsOf([table], { kube: facts.kube, cronJobs: { 'shop/job': { app: 'job' } } }, [], nowMs))
  }

  test.each([{}, { link: 'tailscale0', kind: 'tun' }, { link: 'dns0', kind: 'dummy' }, { node: 's2', client: 'job' }])(
    'blocks if only 0.0.0.0/0 allows it, which this release does not match with nodes: %j',
    (where) =>
      expect(asking(['0.0.0.0/0'], where)).toEqual([
        expect.stringMatching(/^blocks: .* -> 100.64.0.0\/24:53\/udp .*Cilium takes 100.64.0.7 for the node s\d/),
      ]),
  )

  test.each([[[`${address}/32`, '192.168.77.0/24']], [[`${address}/32`]]])('is fine if %j has that address', (cidrs) =>
    expect(asking(cidrs)).toEqual(isFine),
  )

  test.each([{ node: 's2' }, { link: 'docker0', kind: 'bridge' }, { host: '100.64.0.8' }])(
    'is fine where Cilium sees another machine: %j',
    (where) => expect(asking(['100.64.0.0/24'], where)).toEqual(isFine),
  )
})

describe("a pod's call of its own node's port at a further address", () => {
  function calling(front: string) {
    const facts = cluster([{ ...app('vpn'), ingress: [{ from: [app('web')] }] }])
    facts.kube.pods[2].containerPorts = [{ name: null, port: 8443, protocol: 'TCP', hostPort: 443 }]
    facts.kube.services[0].ports = [{ port: 8443, nodePort: 30_443 }]
    return told(facts, recorded([`pod:shop/web pod:shop/vpn 6 8443 ${front} 1 0`], facts))
  }

  test.each(['100.64.0.7:30443', '100.64.0.7:443'])('blocks at %s', (front) =>
    expect(calling(front)).toEqual([expect.stringMatching(/^blocks: .*until the commit/)]),
  )

  test('is not seen in a call of a Service that was deleted since', () =>
    expect(calling('10.43.0.77:8443')).toEqual(isFine))
})

describe('a pod that may call only the pods of a Service', () => {
  const [balancer, external] = ['192.168.77.200', '192.168.77.201']
  function calling(front: string, more: object[] = [], edit = (flow) => flow) {
    const facts = webMayCall({ to: [app('db')] }, ...more)
    Object.assign(facts.kube.services[0], {
      type: 'LoadBalancer',
      addresses: [external, balancer],
      externalIps: [external],
      ports: [5432, 5433].map((port) => ({ port, targetPort: 5432, nodePort: 25_000 + port, protocol: 'TCP' })),
    })
    const all = recorded([`pod:shop/web at:10.42.1.5 6 5432 ${front} 1 1`], facts)
    return told(facts, { ...all, flows: all.flows.map(edit) })
  }
  const isLost = [expect.stringMatching(/^blocks: .*calls a load balancer's address/)]

  test("loses the load balancer's address, and keeps the externalIPs", () => {
    expect(calling(`${balancer}:5432`)).toEqual(isLost)
    expect(calling(`${external}:5432`)).toEqual(isFine)
  })

  test('is judged at the port that it called', () => {
    const open = [{ ports: [{ port: 5433 }, { port: 30_433 }] }]
    expect(calling(`${balancer}:5432`, open)).toEqual(isLost)
    expect(calling(`${balancer}:5433`, open)).toEqual(isFine)
    expect(calling('192.168.77.11:30432', open)).toEqual([expect.stringMatching(/^blocks: .*calls a port of a node/)])
  })

  test("is judged at the load balancer's address, if an earlier release did not keep what it called", () =>
    expect(calling(`${balancer}:5432`, [], ({ front: _, ...flow }) => flow)).toEqual(isLost))
})
