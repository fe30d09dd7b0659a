import { expect, test } from 'vitest'
import { fromCiliumPolicy, rangeIdentities, verdict } from './policy.ts'

const pod = (identity: number, namespace: string, app: string, port = 8080) => ({
  identity,
  namespace,
  address: '',
  labels: { app },
  namespaceLabels: { team: namespace },
  namedPorts: [{ name: 'web', port, protocol: 'TCP' }],
})
const pods = [pod(300, 'shop', 'web'), pod(301, 'shop', 'cli', 9090), pod(302, 'pay', 'cli')]
const policies = (spec: object) => [
  { metadata: { namespace: 'shop' }, spec: { podSelector: { matchLabels: { app: 'web' } }, ...spec } },
]
const of = (spec: object, mode = 'default') => verdict(pods[0], policies(spec), pods, mode)
const lines = (all) =>
  all.map(({ identity, protocol, port, portBits }) => `${identity} ${protocol} ${port}/${portBits}`)
const ingress = (rule: object) => lines(of({ ingress: [rule] }).ingress)

test('a direction is enforced by policyTypes, and by the mode', () => {
  expect(of({})).toEqual({ ingress: [], egress: null })
  expect(of({ policyTypes: ['Egress'] })).toEqual({ ingress: null, egress: [] })
  expect(of({ podSelector: { matchLabels: { app: 'other' } } })).toEqual({ ingress: null, egress: null })
  expect(of({}, 'never')).toEqual({ ingress: null, egress: null })
  expect(of({}, 'always')).toEqual({ ingress: [], egress: [] })
})

test('a rule keeps to its namespace, unless a namespaceSelector says otherwise', () => {
  const cli = { podSelector: { matchLabels: { app: 'cli' } } }
  expect(ingress({})).toEqual(['0 ANY 0/0'])
  expect(ingress({ from: [cli] })).toEqual(['301 ANY 0/0'])
  expect(ingress({ from: [{ ...cli, namespaceSelector: {} }] })).toEqual(['301 ANY 0/0', '302 ANY 0/0'])
  expect(ingress({ from: [{ namespaceSelector: { matchLabels: { team: 'pay' } } }] })).toEqual(['302 ANY 0/0'])
  expect(ingress({ from: [{ podSelector: { matchLabels: { app: 'none' } } }] })).toEqual([])
})

test('an ipBlock allows the named ranges within it, but no pod and no exception', () => {
  const rule = { from: [{ ipBlock: { cidr: '0.0.0.0/0', except: ['10.9.0.0/16'] } }] }
  const spec = {
    ingress: [rule],
    egress: [{ to: ['10.9.1.0/24', '10.8.0.0/16'].map((cidr) => ({ ipBlock: { cidr } })) }],
  }
  const ranges = rangeIdentities(policies(spec))
  expect(lines(of(spec).ingress)).toEqual(['2 ANY 0/0', `${ranges.get('10.8.0.0/16')} ANY 0/0`])
})

test('with policy-cidr-match-mode, it allows an identity that has an address in it, and none in an exception', () => {
  const addressed = [
    { identity: 301, addresses: ['10.42.0.7'] },
    { identity: 1, addresses: ['192.168.77.11', '10.42.0.1'] },
  ]
  const allowed = (ipBlock: object) =>
    lines(verdict(pods[0], policies({ egress: [{ to: [{ ipBlock }] }] }), pods, 'default', addressed).egress)
  expect(allowed({ cidr: '10.42.0.0/16' })).toEqual(expect.arrayContaining(['301 ANY 0/0', '1 ANY 0/0']))
  expect(allowed({ cidr: '0.0.0.0/0', except: ['10.42.0.0/16'] })).toEqual(['2 ANY 0/0'])
})

test('ports are numbers, ranges, names and bare protocols', () => {
  const ports = [{ port: 'web' }, { port: 80, endPort: 88, protocol: 'UDP' }, { protocol: 'SCTP' }]
  expect(ingress({ ports })).toEqual(['0 TCP 8080/16', '0 UDP 80/13', '0 UDP 88/16', '0 SCTP 0/0'])
  expect(lines(of({ egress: [{ ports: [{ port: 'web' }] }] }).egress)).toContain('0 TCP 9090/16')
})

test('a CiliumNetworkPolicy allows nodes, and has no effect if it says anything else', () => {
  const withRule = (rule: object) => {
    const policy = { metadata: { namespace: 'shop' }, spec: { endpointSelector: {}, egress: [rule] } }
    return verdict(pods[0], fromCiliumPolicy(policy), pods, 'default')
  }
  const ports = [
    { port: '6443', protocol: 'TCP' },
    { port: '0', protocol: 'UDP' },
  ]
  const { ingress, egress } = withRule({ toEntities: ['remote-node'], toPorts: [{ ports }] })
  expect([ingress, lines(egress)]).toEqual([null, ['6 TCP 6443/16', '6 UDP 0/0']])
  expect(withRule({ toFQDNs: [{ matchName: 'example.org' }] }).egress).toBeNull()
})
