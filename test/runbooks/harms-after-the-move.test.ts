/** A run on a cluster that has Cilium already names its harms too. */

import { expect, test } from 'vitest'
import { policySpecSchema } from '../../src/access/kube/policy-spec.ts'
import { createRedactor } from '../../src/access/ssh/secrets.ts'
import { effectiveFlags } from '../../src/cluster/k3s/effective-flags.ts'
import { restartHarm } from '../../src/cluster/k3s/restart-harm.ts'
import { clientsKeptInTunnel, nodePortsSame } from '../../src/cluster/policies/node-ports.ts'
import { hasPoliciesOff } from '../../src/cluster/values/policies-off.ts'
import { linesOf } from '../../src/engine/gate-step.ts'
import { isBlocking } from '../../src/engine/model.ts'
import { plan } from '../../src/engine/planner.ts'
import { builtin } from '../../src/library/steps.ts'
import { factsWithoutSecrets } from '../../src/model/facts/secrets.ts'
import { podsStartAgain } from '../../src/moves/preflight/pod-checks.ts'
import { nodesAcceptRoutedPods } from '../../src/moves/preflight/pods-accepted.ts'
import { valueSets } from '../../src/moves/stages/value-sets.ts'
import { nothingEndsWithCilium } from '../../src/rollback/without-cilium.ts'
import { runbookOf } from '../../src/run/chosen-runbook.ts'
import { cluster, withRules } from '../cluster/firewall/cluster.ts'
import { follow } from '../support/advice.ts'
import { onCilium, wanting } from '../support/hosts.ts'
import { beforeRestart } from '../support/rules.ts'
import { begun, situationIn, stagesFit } from '../support/stage-rules.ts'

const meta = { id: 'p', createdAt: '2026-11-21T10:00:00Z', toolVersion: '0', cluster: 'lab', inventoryDigest: 'd' }

const blockers = (runbook: string, { inventory, facts }, options = {}) =>
  plan(runbookOf(runbook, inventory), options, facts, meta).findings.filter(isBlocking)
const namesIn = (findings) => findings.flatMap(({ accept = [] }) => accept)

/** With the Service shop/web, which has a NodePort. */
function serving(values: object = {}) {
  const facts = structuredClone(onCilium(values))
  facts.kube.services.push(cluster().kube.services.at(-1))
  for (const pod of facts.kube.pods) if (pod.namespace === 'shop') pod.labels = { app: 'web' }
  return facts
}

test('a Service that cannot be kept through a restart of K3s blocks without a values file too', () => {
  const facts = serving()
  facts.writes = [{ purpose: 'service', object: 'Service shop/web', refusal: 'denied' }]
  for (const pod of facts.kube.pods) pod.probed = true
  const found = blockers('your-cilium', wanting(null, facts, { kubeProxyReplacement: true }))
  expect(namesIn(found)).toContain('service-interrupted:shop/web')
})

function withFirewall(facts, port: number, rule = '! -s 192.168.77.0/24') {
  facts.nodes.s1.network.links.find(({ name }) => name === 'eth0').addresses = ['192.168.77.11/24']
  facts.nodes.s1.network.tcpListeners = [{ address: '*', port }]
  return withRules(facts, 'filter', `-A INPUT ${rule} -p tcp --dport ${port} -j DROP`)
}
const native = { routingMode: 'native', autoDirectNodeRoutes: true, ipv4NativeRoutingCIDR: '10.42.0.0/16' }
const ofFirewall = (...given: Parameters<typeof blockers>) =>
  blockers(...given).filter(({ id }) => id === 'own-rules-accept')

test.each([
  ['routing-mode-change', null, { to: 'native' }],
  ['your-cilium', native, {}],
])('%s blocks if a port admits nodes and no pods, and the command ends that', (runbook, values, options) => {
  const context = wanting(values, withFirewall(serving(), 9100))
  const found = ofFirewall(runbook, context, options)
  expect(namesIn(found)).toEqual(['* -> nodes:9100/tcp'])
  follow({ ...found[0], fix: found[0].fix.split('. Or, if you accept')[0] }, context.facts, context.inventory)
  expect(ofFirewall(runbook, context, options)).toEqual([])
})

test('so does a move from host-gw, but not one from a tunnel', () => {
  const from = (backend: string) =>
    namesIn(ofFirewall('k3s-flannel-to-cilium-in-place', wanting(null, withFirewall(cluster(backend), 9100))))
  expect(from('host-gw')).toEqual(['* -> nodes:9100/tcp'])
  expect(from('vxlan')).toEqual([])
})

test('native routing takes nothing from a port that is closed to nodes too, or from SSH that no pod calls', () => {
  const lost = (facts) => namesIn(ofFirewall('routing-mode-change', wanting(null, facts), { to: 'native' }))
  expect(lost(withFirewall(serving(), 9100, '-i eth0'))).toEqual([])
  const facts = withFirewall(serving(), 22)
  expect(lost(facts)).toEqual([])
  const server = { kind: 'node', name: 'nodes', address: '192.168.77.11' }
  const flows = [{ client: { kind: 'workload', name: 'shop/web' }, server, protocol: 'tcp', port: 22, answered: true }]
  const found = nodesAcceptRoutedPods(facts, { kind: 'in-place' }, { ...facts, formerFlows: { flows } })
  expect(namesIn(found)).toEqual(['* -> nodes:22/tcp'])
})

test.each([
  ['routing-mode-change', null, { to: 'tunnel' }],
  ['cilium-revert-to-vxlan', null, {}],
  ['your-cilium', { routingMode: 'tunnel' }, {}],
])(
  '%s to a tunnel cuts the clients that an ipBlock admits, unless the Service is Local',
  (runbook, values, options) => {
    const facts = serving(native)
    facts.kube.cilium.config = { ...facts.kube.cilium.config, 'routing-mode': 'native' }
    const spec = policySpecSchema.parse({
      podSelector: {},
      ingress: [{ from: [{ ipBlock: { cidr: '172.20.0.0/16' } }] }],
    })
    facts.kube.policies = [{ namespace: 'shop', name: 'lan', spec }]
    const names = (then) => namesIn(blockers(runbook, wanting(values, structuredClone(then)), options))
    expect(names(facts)).toContain('outside-clients:shop/web')
    facts.kube.services.at(-1).localOnly = true
    expect(names(facts)).not.toContain('outside-clients:shop/web')
  },
)

test.each([
  ['the move', nodePortsSame, () => cluster()],
  ['a tunnel', clientsKeptInTunnel, () => serving(native)],
])('%s lets in the clients that an except refuses, unless the Service is Local', (what, check, make) => {
  const names = (except: string, localOnly = false) => {
    const facts = make()
    if (what === 'a tunnel') facts.kube.cilium.config = { ...facts.kube.cilium.config, 'routing-mode': 'native' }
    const ingress = [{ from: [{ ipBlock: { cidr: '0.0.0.0/0', except: [except] } }] }]
    facts.kube.policies = [{ namespace: 'shop', name: 'p', spec: policySpecSchema.parse({ podSelector: {}, ingress }) }]
    facts.kube.services.at(-1).localOnly = localOnly
    return namesIn(check(facts))
  }
  for (const except of ['203.0.113.0/24', '10.0.0.0/8']) expect(names(except), except).toEqual(['policy-opens:shop/p'])
  expect(names('203.0.113.0/24', true)).toEqual([])
  expect(names('10.42.0.0/16')).toEqual([])
})

test.each(['kube-proxy-replacement', 'your-cilium'])('%s cuts an interface that only kube-proxy serves', (runbook) => {
  const values = { kubeProxyReplacement: true, devices: ['eth0', 'wg0'] }
  const facts = serving(values)
  const { links } = facts.nodes.s1.network
  links.push({ ...links.find(({ name }) => name === 'eth0'), name: 'eth1', addresses: ['172.20.0.11/24'] })
  const context = wanting(runbook === 'your-cilium' ? values : null, facts)
  expect(namesIn(blockers(runbook, context))).toContain('node-ports:s1/eth1')
})

test('native routing blocks if it would end a part of the encryption that the owner has added', () => {
  const facts = serving({ encryption: { enabled: true, type: 'wireguard' } })
  facts.kube.cilium.config = { ...facts.kube.cilium.config, 'enable-wireguard': 'true' }
  const found = blockers('routing-mode-change', wanting(null, facts), { to: 'native' })
  expect(found.map(({ id }) => id)).toContain('encryption-kept')
})

test('a runbook that removes Cilium names the features that end with it', () => {
  const names = (values: object) => namesIn(nothingEndsWithCilium(serving(values)))
  expect(names({ gatewayAPI: { enabled: true } })).toContain('value-dropped:gatewayAPI.enabled')
  expect(names({}).join()).not.toContain('value-dropped')
})

test('so does an external address that only Cilium announces', () => {
  const names = (address: string, policies: object[]) => {
    const facts = serving({ l2announcements: { enabled: true } })
    facts.nodes.s1.network.links[0].addresses = ['192.168.77.11/24']
    facts.kube.services.push({ namespace: 'shop', name: 'web', ports: [], externalIps: [address] })
    facts.balancers = { error: null, services: [], metalLb: null, pools: [], policies }
    return namesIn(nothingEndsWithCilium(facts))
  }
  expect(names('192.168.77.200', [{ name: 'lan' }])).toContain('address-ends:shop/web')
  expect(names('192.168.77.11', [{ name: 'lan' }])).not.toContain('address-ends:shop/web')
  expect(names('192.168.77.200', [])).not.toContain('address-ends:shop/web')
})

test('a unit that would kill the containers stops the commit, and a rollback spares its node', () => {
  const facts = cluster()
  facts.nodes.s1.unit.killMode = 'control-group'
  expect(beforeRestart(facts).filter(isBlocking)).toContainEqual(
    expect.objectContaining({ id: 'k3s-stop-keeps-containers' }),
  )
  expect(restartHarm(facts.nodes.s1, facts.kube, wanting(null, facts).inventory)?.id).toBe('k3s-stop-keeps-containers')
})

test.each([
  ['1.18.2', {}, true],
  ['1.18.2', { sessionAffinity: true }, false],
  ['1.19.11', {}, false],
])('a move to Cilium %s with %j ends a sessionAffinity: %s', (version, values, ends) => {
  const facts = cluster()
  facts.kube.services.at(-1).sticky = true
  const found = blockers('k3s-flannel-to-cilium-in-place', wanting(null, facts, { version, values }))
  expect(namesIn(found).includes('affinity-ends:shop/web')).toBe(ends)
})

test.each(['debug', 'ipsec-key', 'hubble-tls-secret'])(
  'the name of the edited key %s is not masked, and accepts it',
  (key) => {
    const facts = serving()
    facts.kube.cilium.editedKeys = [key]
    facts.kube.cilium.config[key] = 'set by hand'
    facts.kube = factsWithoutSecrets(facts.kube)
    const context = wanting(null, facts, { kubeProxyReplacement: true })
    const name = `value-dropped:cilium-config/${key}`
    const said = () => createRedactor().mask(linesOf(blockers('your-cilium', context)).join('\n'))
    expect(said()).toContain(`"${name}"`)
    context.inventory = { ...context.inventory, accept: [name] }
    expect(said()).not.toContain('set by hand')
  },
)

test('a stage blocks before it overwrites what was set by hand in cilium-config', () => {
  const facts = serving()
  facts.kube.cilium.editedKeys = ['debug', 'routing-mode']
  const context = wanting(null, facts, { kubeProxyReplacement: true })
  const dropped = () => namesIn(blockers('your-cilium', context)).filter((name) => name.startsWith('value-dropped'))
  expect(dropped()).toEqual(['value-dropped:cilium-config/debug'])
  expect(namesIn(blockers('kube-proxy-replacement', wanting(null, facts)))).toContain(dropped()[0])

  const rendering = { refusal: null, images: [], customKinds: [], unread: [], keptEdits: ['debug'] }
  const renderings = Object.fromEntries(valueSets(context).map(({ digest }) => [digest, rendering]))
  context.facts = { ...context.facts, chart: { problems: [], renderings } }
  expect(dropped()).toEqual([])
})

test("just before a node's pods restart, even a CronJob's new pod blocks", () => {
  const facts = serving()
  const [one] = facts.kube.pods.filter(({ namespace }) => namespace === 'shop')
  Object.assign(one, {
    name: 'report-29971230-b8zzq',
    owner: 'Job/report-29971230',
    restartPolicy: 'Never',
    startedMs: null,
  })
  facts.kube.cronJobs = [{ namespace: 'shop', name: 'report' }]
  const names = (...nodes: string[]) =>
    namesIn(builtin['jobs-done']({ wave: { number: 1, nodes } })(wanting(null, facts)).check(facts, {}, {}))
  expect(namesIn(podsStartAgain(facts))).toEqual([])
  expect(names(one.node)).toEqual(['pod-ends:shop/report'])
  expect(names('another')).toEqual([])
})

test('the stage services blocks for a Service that is newer than the plan', () => {
  const [planned, now] = [serving(), serving()]
  const context = wanting(null, planned, { kubeProxyReplacement: true })
  const check = () => stagesFit(context, now, begun(situationIn(context))).filter(isBlocking)
  expect(check()).toEqual([])
  now.kube.services.at(-1).externalIps = ['192.0.2.10']
  expect(namesIn(check())).toEqual(['external-ip:shop/web'])
})

test('a restart that would apply a newer disable blocks', () => {
  const facts = serving()
  const names = () => namesIn(blockers('your-cilium', wanting(null, facts, { kubeProxyReplacement: true })))
  const { disabled } = effectiveFlags({
    role: 'server',
    args: [{ text: '--disable=traefik', from: 'unit' }],
    files: [],
    env: [],
  })
  facts.nodes.s1.k3s.disabled = disabled
  expect(names()).toContain('add-on-removed:traefik')
  const { annotations } = facts.kube.nodes.find(({ name }) => name === 's1')
  annotations['k3s.io/node-args'] = JSON.stringify([
    ...JSON.parse(annotations['k3s.io/node-args']),
    '--disable',
    'traefik',
  ])
  expect(names()).not.toContain('add-on-removed:traefik')
})

test.each([
  { extraEnv: [{ name: 'CILIUM_POLICY_AUDIT_MODE', value: 'true' }] },
  { extraArgs: ['--enable-policy', 'never'] },
])('policies are off with %j', (values) =>
  expect([hasPoliciesOff(serving(values)), hasPoliciesOff(serving())]).toEqual([true, false]),
)
