import { expect, test } from 'vitest'
import { pod, podFacts } from '../../../src/access/kube/objects.ts'
import { withPodCidr } from '../../../src/inventory/move.ts'
import { found } from '../../runbooks/spoiled.ts'

/** What pre-flight says of a cluster with this pod. */
const said = ({ metadata = {}, spec = {}, phase = 'Running' }, cilium = {}) =>
  found((facts, inventory) => {
    const object = { metadata: { namespace: 'shop', name: 'odd', uid: 'u', ...metadata }, spec, status: { phase } }
    facts.kube.pods.push(podFacts(pod.parse(object)))
    Object.assign(inventory.cilium, cilium)
  })
    .map(({ level, id, detail, fix }) => `${level} ${id} ${detail} => ${fix}`)
    .filter((line) => /^\w+ (bandwidth-limits|pod-firewalls|pod-source-addresses) /.test(line))
const one = (pattern: RegExp) => [expect.stringMatching(pattern)]

const annotations = { 'kubernetes.io/egress-bandwidth': '10M', 'kubernetes.io/ingress-bandwidth': '10M' }
const limited = { metadata: { annotations } }

test('every move says that a bandwidth limit ends, and where to bring it back', () => {
  expect(said(limited)).toEqual(
    one(/^blocks .*shop\/odd are not enforced from the moment.* => .*enabled: true under cilium.values/),
  )
  expect(said(limited, { ...withPodCidr('keep') })).toEqual(one(/from the step adopt on.* => .*cilium.valuesFile/))
  expect(said({ ...limited, spec: { runtimeClassName: 'gvisor' } })).toHaveLength(1)
})

test("with Cilium's bandwidth manager, it says what is not limited", () => {
  const values = { bandwidthManager: { enabled: true } }
  expect(said(limited, { values, version: '1.19.4' })).toEqual(
    one(/leaves or enters the node, and nothing between pods of one/),
  )
  expect(said(limited, { values, version: '1.17.6' })).toEqual(one(/limits only traffic that leaves the node/))
})

test('with the manager in the values file, it says from when to when no limit holds', () => {
  const wanted = { file: 'v.yaml', values: { bandwidthManager: { enabled: true } }, lines: {}, release: {} }
  expect(said(limited, { ...withPodCidr('keep'), wanted })).toEqual(
    one(/from the step adopt until the stage bandwidth/),
  )
})

const netAdmin = { securityContext: { capabilities: { add: ['NET_ADMIN'] } } }
const gluetun = { ...netAdmin, image: 'ghcr.io/qdm12/gluetun:v3.40' }

test.each([
  ['a container', { containers: [{ image: 'qbittorrent' }, gluetun] }],
  ['a sidecar', { initContainers: [{ ...gluetun, restartPolicy: 'Always' }] }],
])('gluetun as %s is named, and how the trial shows its fault', (_, spec) => {
  expect(said({ spec }, { ...withPodCidr('keep') })).toEqual(
    one(/^blocks pod-firewalls .*shop\/odd.*restart the pod in the trial.* => .*FIREWALL_INPUT_PORTS/),
  )
  expect(said({ spec })).toEqual(one(/\/32 when it moves to Cilium/))
})

test.each([
  ['8080', 0],
  ['9090, 8080', 0],
  ['9090', 1],
  ['$(PORTS)', 1],
])('gluetun with FIREWALL_INPUT_PORTS=%s, beside a server at 8080', (value, count) => {
  const env = [{ name: 'FIREWALL_INPUT_PORTS', value }]
  const containers = [{ ports: [{ containerPort: 8080 }] }, { ...gluetun, env }]
  expect(said({ spec: { containers } })).toHaveLength(count)
})

const withSettings = (settings: Record<string, string>, rights: object = netAdmin) => ({
  containers: [
    { ...rights, image: 'qbittorrent', env: Object.entries(settings).map(([name, value]) => ({ name, value })) },
  ],
})

test.each([
  ['that is switched on', withSettings({ VPN_ENABLED: 'true' })],
  ['with a provider', withSettings({ OPENVPN_PROVIDER: 'x' })],
  ['that is privileged', withSettings({ LAN_NETWORK: '192.0.2.0/24' }, { securityContext: { privileged: true } })],
])("another VPN's client %s is told that it loses its subnet, and nothing else", (_, spec) => {
  expect(said({ spec }, { ...withPodCidr('keep') })).toEqual(
    one(
      /^blocks pod-firewalls the VPN client in shop\/odd .*\/32 at its first restart.* => .*admit and route the pod range in a script.*Do not add that range to its LAN setting/,
    ),
  )
})

test('a pod that may be a client, for all that shows, is never sent to the host network', () => {
  const [line] = said({ spec: { containers: [netAdmin] } })
  expect(line).toMatch(/If the pod is a VPN client, its subnet becomes a \/32/)
  expect(line).not.toContain('hostNetwork')
})

test.each([
  ['a VPN that is switched off', withSettings({ VPN_ENABLED: 'false', VPN_PROVIDER: 'x' })],
  ['NET_ADMIN', { containers: [netAdmin] }],
  ['forwarding', { securityContext: { sysctls: [{ name: 'net.ipv4.ip_forward', value: '1' }] } }],
])('a pod with %s is named, unless Cilium checks no source', (_, spec) => {
  expect(said({ spec })).toEqual(one(/^warns pod-source-addresses shop\/odd can route/))
  expect(said({ spec }, { values: { daemon: { enableSourceIPVerification: false } } })).toEqual([])
})

test.each([
  ['a plain pod', {}],
  ["a VPN's settings without the right to a firewall", { spec: withSettings({ VPN_ENABLED: 'true' }, {}) }],
  ["a pod in the node's network", { ...limited, spec: { hostNetwork: true, containers: [netAdmin] } }],
  ['a pod that has ended', { ...limited, phase: 'Succeeded' }],
  ['an init container that ends', { spec: { initContainers: [netAdmin] } }],
  [
    "ServiceLB's pod",
    { metadata: { labels: { 'svccontroller.k3s.cattle.io/svcname': 'traefik' } }, spec: { containers: [netAdmin] } },
  ],
])('nothing is said of %s', (_, object) => {
  expect(said(object)).toEqual([])
})
