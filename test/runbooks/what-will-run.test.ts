/** People's files on the cluster of examples/home, planned from saved facts: nothing is rendered. */

import { readFileSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { bestRelease, versionsOf } from '../../src/cluster/cilium/releases.ts'
import { valuesAtEnd } from '../../src/cluster/values/ends.ts'
import { isBlocking, wholeFix } from '../../src/engine/model.ts'
import { loadInventory } from '../../src/inventory/load.ts'
import { parseValuesFile } from '../../src/inventory/values-file/parse.ts'
import { startsCold } from '../../src/moves/stages/cold-start.ts'
import { stagesOf } from '../../src/moves/stages/stages.ts'
import { valueSets } from '../../src/moves/stages/value-sets.ts'
import { choose, planFrom } from '../../src/run/planning.ts'
import { choosePaths } from '../../src/traffic/probes/node-paths.ts'
import { contextWith } from '../cluster/chart/context.ts'
import { onCilium } from '../support/hosts.ts'
import { valuesFit } from '../support/stage-rules.ts'

const example = loadInventory('examples/home/inventory.yaml', { checkFiles: false })
const saved = readFileSync('examples/home/facts.json', 'utf8')

function home(text: string, change = (_facts, _inventory) => {}) {
  const [facts, inventory] = [JSON.parse(saved), structuredClone(example)]
  inventory.cilium.wanted = parseValuesFile(Buffer.from(text), 'v.yaml')
  change(facts, inventory)
  return { facts, inventory }
}

async function findingsOf({ facts, inventory }) {
  return planFrom(facts, inventory, await choose(inventory, undefined, {})).findings
}
const line = (one) => `${one.level} ${one.id} ${one.detail} => ${wholeFix(one)}`
const blockers = async (context) => (await findingsOf(context)).filter(isBlocking).map(line)
const problems = async (context, id: string) =>
  (await findingsOf(context)).filter((one) => one.id === id && one.level !== 'fine').map(line)
const eachNode = (change) => (facts) => Object.values(facts.nodes).forEach(change)

const replaced = 'kubeProxyReplacement: true\n'
const api = (host: string, port = 6443) => `${replaced}k8sServiceHost: ${host}\nk8sServicePort: ${port}\n`

describe("an absent key, an empty one and the chart's default", () => {
  test.each([
    [replaced, 'k8sServiceHost: ""\nk8sServicePort: ""'],
    [replaced, 'k8sServiceHost:\nk8sServiceHostRef: {name: ~, key: ~}\nk8s: {apiServerURLs: ""}'],
    [replaced, 'devices: ""\nMTU: 0\ntunnelPort: 0\nroutingMode: ""\ndefaultLBServiceIPAM: lbipam'],
    ['routingMode: native\nautoDirectNodeRoutes: true\n', 'ipv4NativeRoutingCIDR: ""'],
    ['debug: {enabled: true}\n', 'cni: {chainingMode: ~, configMap: ""}\nextraConfig: {}\nextraInitContainers: []'],
    ['debug: {enabled: true}\n', 'ipam: {mode: cluster-pool, operator: {clusterPoolIPv4PodCIDRList: [10.0.0.0/8]}}'],
  ])('%j has the same stages with %j', (edits, blanks) => {
    expect(stagesOf(home(edits + blanks))).toEqual(stagesOf(home(edits)))
  })

  test('every stage has the way to the API, also with an empty one in the inventory', () => {
    const context = home(`${replaced}k8sServiceHost: ""`, (_, { cilium }) => {
      cilium.values = { k8sServicePort: '' }
    })
    const apis = valueSets(context).map(({ values }) => `${values.k8sServiceHost}:${values.k8sServicePort}`)
    expect(new Set(apis)).toEqual(new Set(['127.0.0.1:6444']))
  })

  test('a cluster that was left without that way gets it back', () => {
    const facts = onCilium({ kubeProxyReplacement: true, k8sServiceHost: '' })
    const context = contextWith(`${replaced}k8sServiceHost: ""`, {}, facts)
    expect(stagesOf(context).at(-1)?.values).toMatchObject({ k8sServiceHost: '127.0.0.1', k8sServicePort: 6444 })
  })

  test('portmap stays beside kube-proxy, and a file that removes it blocks', async () => {
    expect(valuesAtEnd(home('cni: {chainingMode: ~}'))).toMatchObject({ cni: { chainingMode: 'portmap' } })
    expect(await blockers(home('cni: {chainingMode: none}'))).toEqual([expect.stringMatching(/only portmap serves/)])
  })

  test('defaults that a file repeats add no stage, and an edit among them does', () => {
    const ids = (text: string) => stagesOf(home(replaced + text)).map(({ id }) => id)
    const defaults =
      'healthPort: 9879\nsleepAfterInit: false\nclustermesh: {useAPIServer: false, apiserver: {replicas: 1}}\n'
    expect(ids(`${defaults}enableLBIPAM: true`)).toEqual(ids(''))
    expect(ids(`${defaults}enableLBIPAM: false`)).toEqual([...ids(''), 'unproved'])
  })
})

test("a copy of the chart's file: keys that look like secrets add no stage, and another release's image is named", async () => {
  const copy = (tag: string) => home(`cni: {configMapKey: cni-config}\ntls: {ca: {key: ""}}\nimage: {tag: ${tag}}`)
  expect(await problems(copy('v1.20.6'), 'stages-proved')).toEqual(await problems(home('{}'), 'stages-proved'))
  expect(await problems(copy('v1.20.6'), 'values-images')).toEqual([])
  expect(await problems(copy('v1.20.0'), 'values-images')).toEqual([
    expect.stringMatching(/^blocks .* v.yaml:3: image.tag is v1.20.0/),
  ])
})

test.each([
  ['extraConfig: {auto-direct-node-routes: "true"}', /values-agents .*autoDirectNodeRoutes needs native routing/],
  ['extraArgs: [--mtu, "9000"]', /values-nodes .*MTU is larger/],
  ['extraEnv: [{name: CILIUM_IPAM, value: cluster-pool}]', /values-reachable .*ipam.mode is "cluster-pool"/],
  ['extraConfig: {ipam: cluster-pool}', /values-reachable .*ipam.mode is "cluster-pool"/],
])('a flag behind the chart is judged as its key: %j', async (text, said) => {
  expect(await blockers(home(text))).toContainEqual(expect.stringMatching(said))
})

test('a key that does not reach the agent is named, and so is a variable that only helm gets', async () => {
  expect(await problems(home('MTU: 1400\nextraArgs: [--mtu=1300]'), 'values-agents')).toEqual([
    expect.stringMatching(/^warns .* v.yaml:1: MTU does nothing: the agent gets mtu=1300/),
  ])
  expect(
    await problems(home('extraEnv: [{name: CILIUM_K8S_API_SERVER_URLS, value: "https://me:pw@a"}]'), 'values-agents'),
  ).toEqual([expect.stringMatching(/^warns .*extraEnv sets k8s-api-server-urls, which migrate did not check/)])
})

describe('a cold start', () => {
  const cold = (context) => startsCold(context, valueSets(context)).map(line)
  const dnsIn = (servers: string[], inHostsFile: string[] = []) => {
    return (facts) => {
      const dns = facts.kube.services.find(({ name }) => name === 'kube-dns')
      Object.assign(dns, { type: 'LoadBalancer', addresses: ['192.168.77.53'] })
      eachNode(({ upkeep }) => Object.assign(upkeep, { names: { servers, inHostsFile } }))(facts)
    }
  }
  const always = (registry: string) => `image: {repository: "${registry}/cilium", pullPolicy: Always}`
  const inCluster = dnsIn(['192.168.77.53'])

  test.each([
    [replaced, undefined, /^fine/],
    [api('10.43.0.1', 443), undefined, /^blocks .* v.yaml:2: .*default\/kubernetes, which only Cilium would serve/],
    ['k8sServiceHost: 10.43.0.1\nk8sServicePort: 443', undefined, /^fine/],
    [api('kubernetes.default.svc', 443), undefined, /^blocks .*the cluster's DNS/],
    [api('192.168.77.11', 443), undefined, /^blocks .*traefik, whose pods need Cilium/],
    [api('192.168.77.11'), undefined, /^fine/],
    [`${replaced}k8s: {apiServerURLs: "https://10.43.0.1"}`, undefined, /^blocks .* => remove k8s.apiServerURLs/],
    [`${replaced}k8s: {apiServerURLs: "https://10.43.0.1 https://192.168.77.11:6443"}`, undefined, /^fine/],
    [`${replaced}k8sServiceHostRef: {name: api}`, undefined, /^blocks .*no address of the API/],
    [`${replaced}k8sServiceHostRef: {name: api, key: host}`, undefined, /^unknown .*ConfigMap/],
    [`${replaced}operator: {hostNetwork: false}`, undefined, /^blocks .*in its own pod/],
    [api('api.lan'), undefined, /^warns .*is a name, and was not tested/],
    [api('api.lan'), inCluster, /^blocks .*only DNS servers in this cluster: 192.168.77.53/],
    [api('api.lan'), dnsIn(['192.168.77.53', '192.168.77.1']), /^warns/],
    [api('api.lan'), dnsIn(['192.168.77.53'], ['api.lan']), /^warns/],
    [always('quay.io'), undefined, /^warns .*until quay.io answers => write image.pullPolicy: IfNotPresent/],
    [always('quay.io'), inCluster, /^blocks .*each start pulls/],
    [always('192.168.77.11:32248'), undefined, /^blocks .*web\/shop, whose pods need Cilium/],
    ['image: {repository: "192.168.77.11:32248/cilium"}', undefined, /^fine/],
  ])('%j', (text, change, said) => {
    expect(cold(home(text, change))).toEqual([expect.stringMatching(said)])
  })

  test('the plan blocks, and not with the advice followed', async () => {
    expect(await problems(home(api('10.43.0.1', 443)), 'cold-start')).toEqual([expect.stringMatching(/^blocks/)])
    expect(await blockers(home(api('127.0.0.1', 6444)))).toEqual([])
  })

  test('a release that does not know the list of addresses has no way', () => {
    const text = `${replaced}k8s: {apiServerURLs: "https://192.168.77.11:6443"}`
    const on = (version: string) => cold(home(text, (_, { cilium }) => Object.assign(cilium, { version })))
    expect([on('1.17.18'), on('1.18.12')]).toEqual([
      [expect.stringMatching(/^blocks/)],
      [expect.stringMatching(/^fine/)],
    ])
  })

  test('all agents depend on one of three servers', () => {
    const { facts } = contextWith(null)
    expect(cold(contextWith(api(facts.nodes.s2.address)))).toEqual([
      expect.stringMatching(/^warns .*is the server s2. While that server is down/),
    ])
  })

  test("the servers' own port on loopback is enough without agents", async () => {
    const alone = (facts, inventory) => {
      delete facts.nodes.a1
      facts.kube.nodes = facts.kube.nodes.filter(({ name }) => name === 's1')
      facts.kube.pods = facts.kube.pods.filter(({ node }) => node === 's1')
      Object.assign(inventory, { nodes: inventory.nodes.slice(0, 1), canary: 's1' })
    }
    expect(await blockers(home(api('localhost'), alone))).toEqual([])
    expect(await blockers(home(api('localhost', 7443), alone))).toEqual([expect.stringMatching(/api-address/)])
    expect(await blockers(home(api('localhost')))).toEqual([expect.stringMatching(/on K3s agents, nothing answers/)])
  })
})

describe('ports that only the values need', () => {
  const text = 'encryption: {enabled: true, type: wireguard}\nhubble: {relay: {enabled: true}}'
  const withUfw = (...ports: string[]) =>
    eachNode(({ firewall }) => {
      const rules = [...ports.map((to) => [to, 'Anywhere']), ['Anywhere', '10.42.0.0/16']]
      firewall.ufw = { incoming: 'deny', rules: rules.map(([to, from]) => ({ to, action: 'ALLOW IN', from })) }
    })

  test.each([
    [text, ['udp 51871', 'tcp 4244']],
    ['tunnelProtocol: geneve', ['udp 6081']],
    ['extraArgs: [--enable-wireguard]', ['udp 51871']],
    ['hubble: {enabled: true}', []],
  ])('%j: they are tried', (values, added) => {
    const ports = ({ facts, inventory }) =>
      choosePaths(facts, inventory.cilium).map((one) => `${one.protocol} ${one.port}`)
    expect([...new Set(ports(home(values))).difference(new Set(ports(home('{}'))))]).toEqual(added)
  })

  test('a firewall that closes them is named, also where the facts have not tried them', async () => {
    const closed = await problems(home(text, withUfw('8473/udp')), 'ports-open')
    expect(closed).toContainEqual(expect.stringMatching(/^blocks .*closes 51871\/udp => .*ufw allow proto udp/))
    expect(closed).toContainEqual(expect.stringMatching(/^warns .*closes 4244\/tcp/))
    expect(await problems(home(text, withUfw('8473/udp', '51871/udp', '4244/tcp')), 'ports-open')).toEqual([
      expect.stringMatching(/^unknown .*51871\/udp was not tested/),
      expect.stringMatching(/^unknown .*4244\/tcp was not tested/),
    ])
  })

  test('on a cluster that has moved, those that are not in use yet', () => {
    const facts = onCilium({ hubble: { relay: { enabled: true } } })
    withUfw('8473/udp')(facts)
    const found = valuesFit(contextWith(text, {}, facts)).filter(({ id }) => id === 'ports-open')
    expect(new Set(found.map(({ detail }) => detail))).toEqual(
      new Set(["Cilium's WireGuard: the node's own firewall closes 51871/udp"]),
    )
  })
})

test("flannel-external-ip blocks only where it leads to another address than the node's", async () => {
  const external = (address: string) => (facts) => {
    facts.nodes.s1.k3s.otherFlags = [{ name: 'flannel-external-ip', from: '/etc/rancher/k3s/config.yaml' }]
    facts.kube.nodes[0].annotations['flannel.alpha.coreos.com/public-ip-overwrite'] = address
  }
  expect(await blockers(home('{}', external('192.168.77.21')))).toEqual([])
  expect(await problems(home('{}', external('203.0.113.9')), 'k3s-flags-known')).toEqual([
    expect.stringMatching(/^blocks .* => if the InternalIPs are in one network/),
  ])
})

describe('a kernel without BTF', () => {
  const onPi = (text: string, version: string) =>
    home(text, (facts, { cilium }) => {
      facts.nodes.a1.kernel.btf = false
      cilium.version = version
    })

  test.each([
    ['{}', '1.19.11', /^warns/],
    [replaced, '1.19.11', /^blocks .*for kubeProxyReplacement .* => set cilium.version in the inventory to 1.18.18,/],
    ['socketLB: {enabled: true}', '1.19.8', /^blocks/],
    [replaced, '1.19.7', /^warns/],
    [`${replaced}ipv6: {enabled: true}`, '1.19.7', /^blocks .*IPv6 .* to 1.18.18,/],
    [`${replaced}ipv6: {enabled: true}`, '1.18.12', /^warns/],
    [replaced, '1.20.1', /^warns/],
    [`${replaced}bpf: {masquerade: true}`, '1.20.1', /^blocks .*bpf.masquerade/],
    [replaced, '1.20.2', /^blocks/],
  ])('%j with %s', async (text, version, said) => {
    expect(await problems(onPi(text, version), 'kernel-btf')).toEqual([expect.stringMatching(said)])
  })

  test('the release that is chosen for it runs without kube-proxy', async () => {
    const version = bestRelease(versionsOf(onPi('{}', '1.20.5').facts))
    expect(await problems(onPi(replaced, version), 'kernel-btf')).toEqual([expect.stringMatching(/^warns/)])
  })

  test('on a cluster that has moved, the stage that would need it blocks', () => {
    const facts = onCilium({}, ({ kernel }) => Object.assign(kernel, { btf: false }))
    facts.kube.cilium.chart.version = '1.19.12'
    const levels = (text: string) =>
      valuesFit(contextWith(text, {}, facts)).flatMap(({ id, level }) => (id === 'kernel-btf' ? level : []))
    expect([new Set(levels(replaced)), levels('debug: {enabled: true}')]).toEqual([new Set(['blocks']), []])
  })
})

describe('kinds of files', () => {
  const release = (namespace: string, spec: string) =>
    `apiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nmetadata: {name: cilium, namespace: ${namespace}}\nspec: {${spec}}\n`
  const target = 'targetNamespace: kube-system'

  test.each([
    ['kube-system', '', []],
    [
      'flux-system',
      target,
      [
        /name is kube-system-cilium without .* => add spec.releaseName: cilium$/,
        /add spec.storageNamespace: kube-system$/,
      ],
    ],
    ['kube-system', target, [/add spec.releaseName/]],
    [
      'flux-system',
      `${target}, releaseName: cilium, storageNamespace: other`,
      [/storage namespace is other, .*second Cilium/],
    ],
    ['flux-system', `${target}, releaseName: cilium, storageNamespace: kube-system`, []],
  ])('a HelmRelease in %s with %j', async (namespace, spec, said) => {
    expect(await problems(home(release(namespace, spec)), 'values-release')).toEqual(
      said.map((one) => expect.stringMatching(one)),
    )
  })

  const map =
    'kind: ConfigMap\nmetadata: {name: net}\ndata:\n  values.yaml: |\n    MTU: 1400\n    debug: {enabled: true}\n'
  const naming = release('kube-system', 'valuesFrom: [{kind: ConfigMap, name: net}], values: {MTU: 1300}')

  test('a ConfigMap is read alone, and under the HelmRelease that names it', () => {
    const read = (text: string) => home(text).inventory.cilium.wanted
    expect(read(map)).toMatchObject({ values: { MTU: 1400, debug: { enabled: true } }, lines: { MTU: 5 } })
    expect(read(`${map}---\n${naming}`).values).toEqual({ MTU: 1300, debug: { enabled: true } })
    expect(() => read(naming)).toThrow(/spec.valuesFrom: these values are in another file/)
    expect(() => read(`${map.replace('net', 'other')}---\n${naming}`)).toThrow(/spec.valuesFrom/)
  })

  test('of a key that stands twice, the last counts whole, and the plan says so', async () => {
    const context = home('operator:\n  replicas: 1\n  rollOutPods: false\noperator:\n  rollOutPods: true\n')
    expect(context.inventory.cilium.wanted.values).toEqual({ operator: { rollOutPods: true } })
    expect(await problems(context, 'values-repeated')).toEqual([
      expect.stringMatching(/^warns .* v.yaml:4: operator appears twice/),
    ])
  })
})
