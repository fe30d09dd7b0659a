import { describe, expect, test } from 'vitest'
import { InputError } from '../../src/base/errors.ts'
import { parseInventory } from '../../src/inventory/parse.ts'

const good = `cluster: {name: home}
nodes:
  - {name: s1, role: server, address: 192.168.1.11}
  - {name: s2, role: server, address: 192.168.1.12}
  - {name: a1, role: agent, address: 192.168.1.21}
cilium: {version: 1.18.6}
`

function errorsOf(text: string | Uint8Array): string[] {
  try {
    parseInventory(typeof text === 'string' ? new TextEncoder().encode(text) : text, 'i.yaml')
  } catch (error) {
    if (error instanceof InputError) return error.message.split('\n')
    throw error
  }
  return []
}

/** Mistakes, and the errors for each. */
const corpus: Record<string, [text: string, errors: string[]]> = {
  'misspelt key': [
    good.replace('address: 192.168.1.12', 'adress: 192.168.1.12'),
    [
      'i.yaml:4:5 nodes[1].address: missing; expected text, such as 192.168.1.11',
      'i.yaml:4:30 nodes[1].adress: unknown key. Did you mean "address"?',
    ],
  ],
  'key in snake case': [
    good.replace('1.18.6}', '1.18.6, pod_cidr: 10.60.0.0/16}'),
    ['i.yaml:6:27 cilium.pod_cidr: unknown key. Did you mean "podCidr"?'],
  ],
  'unknown key without a similar one': [
    `${good}colour: red\n`,
    [
      'i.yaml:7:1 colour: unknown key. Known keys: format, cluster, nodes, ssh, lifeboat, canary, maxWaveSize, cilium, k3s, probes, accept, flows, approvals, runbook, stateDir',
    ],
  ],
  'host keys can not be ignored': [
    `${good}ssh: {hostKeyChecking: false}\n`,
    [
      'i.yaml:7:7 ssh.hostKeyChecking: unknown key. Known keys: user, port, identityFile, configFile, knownHostsFile, proxyJump, client',
    ],
  ],
  'several errors at once, in the order of the file': [
    good.replace('home', 'Home').replace('role: agent', 'role: worker').replace('1.18.6', '1.18'),
    [
      'i.yaml:1:17 cluster.name: found "Home"; expected at most 63 lower-case letters, digits and "-", with a letter or digit first and last, such as home',
      'i.yaml:5:22 nodes[2].role: found "worker"; expected "server" or "agent"',
      'i.yaml:6:19 cilium.version: found the number 1.18; expected text in quotes, such as "1.20.6"',
    ],
  ],
  'same node twice': [
    good.replace('name: s2', 'name: s1'),
    ['i.yaml:4:12 nodes[1].name: nodes[0] has the name s1 too; give each node its own name'],
  ],
  'same address twice': [
    good.replace('192.168.1.12', '192.168.1.11'),
    [
      'i.yaml:4:39 nodes[1].address: nodes[0] has the address 192.168.1.11 too; give each node its own address or ssh.port',
    ],
  ],
  'no server': [
    good.replaceAll('role: server', 'role: agent'),
    ['i.yaml:3:3 nodes: no node is a server; set role: server on at least one'],
  ],
  'a number that JSON, and so helm, cannot hold': [
    good.replace('{version: 1.18.6}', '{version: 1.18.6, values: {a: .inf}}'),
    [expect.stringMatching(/^i\.yaml:6:\d+ cilium\.values\.a: /)],
  ],
  'lifeboat that is an agent': [
    `${good}lifeboat: a1\n`,
    ['i.yaml:7:11 lifeboat: a1 is an agent; expected a server: s1, s2'],
  ],
  'lifeboat that does not exist': [
    `${good}lifeboat: s9\n`,
    ['i.yaml:7:11 lifeboat: s9 is not in nodes; expected a server: s1, s2'],
  ],
  'canary that is the lifeboat': [
    `${good}canary: s2\n`,
    ['i.yaml:7:9 canary: s2 is the lifeboat (the server that gets Cilium last); expected another node: s1, a1'],
  ],
  'canary that does not exist': [
    `${good}lifeboat: s1\ncanary: s9\n`,
    ['i.yaml:8:9 canary: s9 is not in nodes; expected another node: s2, a1'],
  ],
  'pod range around the nodes': [
    good.replace('1.18.6', '1.18.6, podCidr: 192.168.0.0/16'),
    ['s1', 's2', 'a1'].map(
      (name, index) =>
        `i.yaml:6:36 cilium.podCidr: 192.168.0.0/16 contains 192.168.1.${[11, 12, 21][index]}, the address of ${name}; choose a range that nothing else uses`,
    ),
  ],
  'pod range too small': [
    good.replace('1.18.6', '1.18.6, podCidr: 10.52.0.0/23'),
    [
      'i.yaml:6:36 cilium.podCidr: 10.52.0.0/23 is too small for 3 nodes, which need a /24 each; choose a larger range, such as 10.52.0.0/16',
    ],
  ],
  'pod range with host bits': [
    good.replace('1.18.6', '1.18.6, podCidr: 10.52.1.0/16'),
    [
      'i.yaml:6:36 cilium.podCidr: found "10.52.1.0/16"; expected keep, or an IPv4 network without host bits, such as 10.60.0.0/16',
    ],
  ],
  'value that ssh would read as an option': [
    `${good}ssh: {user: -oProxyCommand=reboot, proxyJump: "-J x"}\n`,
    [
      'i.yaml:7:13 ssh.user: found "-oProxyCommand=reboot"; expected a login name, such as root',
      'i.yaml:7:47 ssh.proxyJump: found "-J x"; expected [user@]host[:port], such as admin@bastion.example.org',
    ],
  ],
  'address with a command in it': [
    good.replace('192.168.1.12', '"x; reboot"'),
    ['i.yaml:4:39 nodes[1].address: found "x; reboot"; expected an IP address or a host name, such as 192.168.1.11'],
  ],
  'control characters are escaped': [
    good.replace('home', '"\\e[2Jhome"'),
    [
      'i.yaml:1:17 cluster.name: found "\\u001b[2Jhome"; expected at most 63 lower-case letters, digits and "-", with a letter or digit first and last, such as home',
    ],
  ],
  'empty section': [`${good}probes:\n`, ['i.yaml:7:8 probes: empty; expected a map (key: value)']],
  'port out of range': [
    `${good}ssh: {port: 65536}\n`,
    ['i.yaml:7:13 ssh.port: found the number 65536; expected at most 65535'],
  ],
  'chart that is neither a repository nor a file': [
    good.replace('1.18.6', '1.18.6, chart: {git: x}'),
    [
      'i.yaml:6:34 cilium.chart: found a map; expected {repo: URL} or {path: FILE}, such as {path: ./cilium-1.20.6.tgz}',
    ],
  ],
  'chart repository without encryption, whose charts anyone on the way could change': [
    good.replace('1.18.6', '1.18.6, chart: {repo: "http://example.org"}'),
    ['i.yaml:6:41 cilium.chart.repo: found "http://example.org"; expected a URL, https://...'],
  ],
  'chart repository with a password, which helm would show in its arguments': [
    good.replace('1.18.6', '1.18.6, chart: {repo: "https://me@example.org"}'),
    ['i.yaml:6:41 cilium.chart.repo: found "https://me@example.org"; expected a URL without a password'],
  ],
  'duplicate key': [`${good}cluster: {name: other}\n`, ['i.yaml:7:1 cluster: this key appears twice; remove one']],
  tab: ['cluster:\n\tname: x\n', ['i.yaml:2:1 the line is indented with a tab; use spaces']],
  'two documents': [`${good}---\n${good}`, ['i.yaml:7:1 a second YAML document begins here; expected one in a file']],
  'no map': ['hello\n', ['i.yaml:1:1 found "hello"; expected a map (key: value)']],
  empty: ['# nothing\n', ['i.yaml:1:1 the file is empty; expected an inventory']],
  'unclosed quote': ['cluster: "x\n', ['i.yaml:2:1 not valid YAML: Missing closing "quote']],
}

describe('a wrong inventory', () => {
  test.each(Object.entries(corpus))('%s', (_name, [text, errors]) => {
    expect(errorsOf(text)).toEqual(errors)
  })

  test('a billion laughs attack is refused', () => {
    const levels = Array.from({ length: 9 }, (_, n) => `l${n + 1}: &l${n + 1} [${Array(9).fill(`*l${n}`).join(', ')}]`)
    expect(errorsOf(`l0: &l0 [x]\n${levels.join('\n')}\n`)).toEqual([
      expect.stringMatching(/^i\.yaml:7:10 is too large: .* 200,000 values, with its aliases/),
    ])
  })

  test('a binary file and a file that is too large are refused', () => {
    expect(errorsOf(Uint8Array.from([0x63, 0xff, 0xfe]))).toEqual(['i.yaml:1 the line is not UTF-8 text'])
    expect(errorsOf(new Uint8Array(2_000_001))).toEqual(['i.yaml is too large: it has more than 2,000,000 bytes'])
  })
})

describe('a correct inventory', () => {
  test('defaults are filled in', () => {
    const inventory = parseInventory(new TextEncoder().encode(good), 'i.yaml')
    expect(inventory.cilium).toEqual({
      version: '1.18.6',
      podCidr: '10.52.0.0/16',
      tunnelPort: 8473,
      chart: { repo: 'https://helm.cilium.io' },
      install: 'helm-chart-object',
      kubeProxyReplacement: false,
      auditPolicies: false,
      correctPolicies: true,
      hubble: false,
      values: {},
    })
  })

  test('a byte order mark, CRLF, anchors and merge keys are accepted', () => {
    const text = `\uFEFF${good}`.replace('cluster', 'ssh: &s {user: root}\ncluster').replaceAll('\n', '\r\n')
    expect(errorsOf(text)).toEqual([])
    expect(errorsOf(good.replace('address: 192.168.1.21', 'address: 192.168.1.21, ssh: {<<: {port: 2222}}'))).toEqual(
      [],
    )
  })

  test('two nodes may share an address with different ssh ports', () => {
    expect(errorsOf(good.replace('192.168.1.12', '192.168.1.11, ssh: {port: 2222}'))).toEqual([])
  })
})

test('a text that was read before gets its own copy, the name of its file, and a new look at the disk', () => {
  const bytes = new TextEncoder().encode(good)
  parseInventory(bytes, 'a.yaml').nodes.pop()
  expect(parseInventory(bytes, 'b.yaml').nodes).toHaveLength(3)
  const gone = () => [{ path: ['cilium', 'version'], text: 'is gone' }]
  expect(() => parseInventory(bytes, 'b.yaml', gone)).toThrow(/^b\.yaml:6:\d+ cilium\.version: is gone$/)
})
