/** Does to the facts and the inventory what a finding advises, going by its words alone, as a person would. */
import { parse } from 'yaml'
import { policySpecSchema } from '../../src/access/kube/policy-spec.ts'
import { firewallFamily } from '../../src/cluster/host/firewall.ts'
import { namespacedName } from '../../src/cluster/pods/namespaced-name.ts'
import { flowNameOf, workloadForKubectl, workloadTitle } from '../../src/cluster/pods/workload.ts'
import { placedRules, podRanges } from '../../src/cluster/policies/ranges.ts'
import { surveyOf } from '../../src/cluster/policies/survey.ts'
import { blocksIn, matches } from '../../src/cluster/policies/verdict.ts'
import { withValue } from '../../src/cluster/values/paths.ts'
import type { Finding } from '../../src/engine/model.ts'
import { withPodCidr } from '../../src/inventory/move.ts'
import type { Inventory } from '../../src/inventory/schema.ts'
import { isInCidr } from '../../src/model/facts/cidr.ts'
import type { Facts, NodeFacts } from '../../src/model/facts/facts.ts'
import { about, answered } from '../collect/sections.ts'

interface Scene {
  facts: Facts
  inventory: Inventory
  finding: Finding
  /** The node that the finding is about. */
  node: Required<NodeFacts>
}
type Action = [words: RegExp, act: (scene: Scene, ...groups: string[]) => void]

/** As `ufw status` then shows the rule. */
function allowInUfw({ node }: Scene, isFirst: boolean, to: string, from: string): void {
  const line = `${to}${from.includes(':') ? ' (v6)' : ''}   ALLOW IN   ${from}`
  const { ufw } = firewallFamily.parse(answered({ 'firewall.ufw': `Status: active\n${line}\n` }), about)
  node.firewall.ufw?.rules[isFirst ? 'unshift' : 'push'](...(ufw?.rules ?? []))
}

export const zone = (name: string, over: object = {}) => ({
  name,
  target: name === 'trusted' ? 'ACCEPT' : 'default',
  interfaces: [] as string[],
  sources: [] as string[],
  services: [] as string[],
  ports: [] as string[],
  richRules: [] as string[],
  ...over,
})

function zoneOf({ node }: Scene, name: string) {
  const zones = node.firewall.firewalld ?? []
  const found = zones.find((one) => one.name === name) ?? zone(name)
  // firewalld asks its zones in the order of their names.
  node.firewall.firewalld = [...new Set([...zones, found])].sort((a, b) => a.name.localeCompare(b.name))
  return found
}

function editRules({ node }: Scene, ruleset: string, edit: (text: string) => string): void {
  const rulesets: Record<string, string | null> = node.netfilter.rulesets
  rulesets[ruleset] = edit(rulesets[ruleset] ?? '')
}

/** The commands of a line, with each loop unrolled. */
const unrolled = (line: string): string[] =>
  line
    .replace(/for node in ([^;]+); do ([^;]+); done/g, (_, nodes: string, body: string) =>
      nodes
        .split(' ')
        .map((node) => body.replaceAll('$node', node))
        .join(' && '),
    )
    .split(' && ')

/** Adds a chain or a rule to what iptables-save has printed. */
function runIptables(
  scene: Scene,
  family: string,
  backend: string,
  table = 'filter',
  verb = '',
  chain = '',
  rest = '',
): void {
  const [, position = '1', rule = ''] = /^(?: (\d+))?(.*)$/.exec(rest) ?? []
  const [, sources = ''] = / -s (\S+)/.exec(rule) ?? []
  const added = sources.split(',').map((one) => `-A ${chain}${rule.replace(sources, one)}`)
  editRules(scene, `${family}-${backend}`, (text) => {
    const lines = (text.includes(`*${table}\n`) ? text : `${text}*${table}\nCOMMIT\n`).split('\n')
    const start = lines.indexOf(`*${table}`)
    if (!lines.slice(start, lines.indexOf('COMMIT', start)).some((line) => line.startsWith(`:${chain} `)))
      lines.splice(start + 1, 0, `:${chain} ${verb === 'N' ? '-' : 'ACCEPT'} [0:0]`)
    const end = lines.indexOf('COMMIT', start)
    const own = lines.flatMap((line, at) => (at > start && at < end && line.startsWith(`-A ${chain} `) ? at : []))
    if (verb !== 'N') lines.splice(verb === 'I' ? (own[Number(position) - 1] ?? end) : end, 0, ...added)
    return lines.join('\n')
  })
}

/** Each is for one command on one node. test/cluster/firewall/commands.machine.test.ts runs the real programs. */
const firewallCommands: Action[] = [
  [/^ufw (prepend )?allow from (\S+)$/, (scene, first, from) => allowInUfw(scene, !!first, 'Anywhere', from)],
  [
    /^ufw (prepend )?allow proto (\w+) from (\S+) to any port (\d+)$/,
    (scene, first, protocol, from, port) => allowInUfw(scene, !!first, `${port}/${protocol}`, from),
  ],
  [/^firewall-cmd --permanent /, () => undefined],
  [/--zone=(\w+) --add-source=(\S+)/, (scene, name, source) => zoneOf(scene, name).sources.push(source)],
  [
    /--zone=(\w+) --add-rich-rule="([^"]+)"/,
    (scene, name, rule) => zoneOf(scene, name).richRules.push(rule.replace(/=(\S+)/g, '="$1"')),
  ],
  [/(ip6?)tables-(nft|legacy)(?: -t (\w+))? -([AIN]) (\S+)(.*)/, runIptables],
]

function runCommands(scene: Scene): void {
  for (const { node, command } of scene.finding.commands ?? [])
    for (const one of unrolled(command.replaceAll("'", ''))) {
      const [words, act] = firewallCommands.find(([pattern]) => pattern.test(one)) ?? []
      if (!words || !act) throw new Error(`no pattern of test/support/advice.ts matches this command: ${one}`)
      act({ ...scene, node: scene.facts.nodes[node] as Scene['node'] }, ...(words.exec(one) ?? []).slice(1))
    }
}

const firewalls: Action[] = [
  [
    /add the same rules for the pod range ([^,]+),/g,
    (scene, range) =>
      editRules(scene, scene.finding.detail.split(' ')[0] ?? '', (text) =>
        text.replace(
          /^(-A .*)-([io]) cni0(.*\n)/gm,
          (rule, start, side, end) => `${rule}${start}-${side === 'i' ? 's' : 'd'} ${range}${end}`,
        ),
      ),
  ],
]

/** In the inventory if the finding says so, and else in the values file. */
function writeValue({ inventory: { cilium }, finding }: Scene, path: string, value: unknown): void {
  const holder = /cilium\.values\b/.test(`${finding.detail} ${finding.fix}`) ? cilium : (cilium.wanted ?? cilium)
  Object.assign(holder, { values: withValue(holder.values, path, value) })
}

const files: Action[] = [
  [
    /set cilium\.(\w+) (?:in the inventory )?to (?:a release of )?([\w./]*\w)/g,
    ({ inventory: { cilium } }, key, value) => {
      if (key === 'podCidr') Object.assign(cilium, withPodCidr(value))
      else if (key === 'version') cilium.version = /^\d+\.\d+$/.test(value) ? `${value}.11` : value
      else Object.assign(cilium, { [key]: parse(value) })
    },
  ],
  [/That needs policyCIDRMatchMode: nodes/g, (scene) => writeValue(scene, 'policyCIDRMatchMode', ['nodes'])],
  [/cilium\.loadBalancerPool from the inventory/g, ({ inventory: { cilium } }) => delete cilium.loadBalancerPool],
  [/^remove ([\w.]+) from your values/g, (scene, path) => writeValue(scene, path, undefined)],
  [
    /^set ([\w.]+): (\w+) (?:\(beta\) )?under cilium\.values/g,
    (scene, path, value) => writeValue(scene, path, parse(value)),
  ],
  [
    /set (?:another|a larger) cilium\.podCidr/g,
    ({ inventory: { cilium } }) => Object.assign(cilium, withPodCidr('10.128.0.0/14')),
  ],
  [
    /(?:set|correct) cilium\.devices( and cilium\.mtu)? in the inventory/g,
    ({ facts, inventory: { cilium } }, withMtu) => {
      const links = Object.values(facts.nodes).flatMap(({ address, network }) =>
        network.links.filter(({ addresses }) => addresses.some((one) => one.startsWith(`${address}/`))),
      )
      const mtu = Math.min(...links.map((one) => one.mtu))
      Object.assign(cilium, { devices: [...new Set(links.map(({ name }) => name))] }, withMtu && { mtu })
    },
  ],
  [
    /set k8sServiceHost and k8sServicePort to an address that works on every node/g,
    (scene) => {
      writeValue(scene, 'k8sServiceHost', scene.facts.nodes.s1?.address)
      writeValue(scene, 'k8sServicePort', 6443)
    },
  ],
  [/set another cilium\.tunnelPort/g, ({ inventory: { cilium } }) => cilium.tunnelPort++],
  [
    /add the node under "nodes" in the inventory$/g,
    ({ inventory, node: { name, address, unit } }) =>
      Object.assign(inventory, { nodes: [...inventory.nodes, { name, address, role: unit.role, ssh: {} }] }),
  ],
  [
    /set the node's role to (\w+)/g,
    ({ inventory, node }, role) =>
      Object.assign(inventory.nodes.find(({ name }) => name === node.name) ?? {}, { role }),
  ],
  [/^remove ([\w.]+)(?= from cilium\.values|[:,]|$)/g, (scene, path) => writeValue(scene, path, undefined)],
  [
    /(?:^|and )(?:to limit .*, )?write ([\w.]+): (\{.*\}|\[.*\]|[\w./:]*\w)/g,
    (scene, path, value) => writeValue(scene, path, parse(value)),
  ],
  [/([\w.]+) to false under cilium\.values/g, (scene, path) => writeValue(scene, path, false)],
  [/Or write ([\w.]+): false under cilium\.values/g, (scene, path) => writeValue(scene, path, false)],
]

/** K3s starts with the flag, and publishes what follows from it. */
function setFlag({ facts, node }: Scene, key: string, value: string): void {
  node.k3s.flags[key] = { value, from: '/etc/rancher/k3s/config.yaml' }
  const known = facts.kube.nodes.find(({ name }) => name === node.name)
  if (known === undefined) return
  const [ipv4 = '', ipv6] = value.split(',')
  if (key === 'node-ip' && known.podCidr6 && !ipv6) throw new Error('a dual-stack K3s does not start with one address')
  if (key === 'node-ip') Object.assign(known, { internalIp: ipv4 }, ipv6 && { internalIp6: ipv6 })
  const [address = ''] = node.network.links.find(({ name }) => name === value)?.addresses[0]?.split('/') ?? []
  if (key === 'flannel-iface') known.annotations['flannel.alpha.coreos.com/public-ip'] = address
}

const k3s: Action[] = [
  [/(?<!or )set "([\w-]+): ([^"]+)" in \//g, setFlag],
  [/undo the edit: write "([\w-]+): ([^"]+)"/g, setFlag],
  [/remove ([\w-]+) from that file/g, ({ node }, key) => delete node.k3s.flags[key]],
  [
    /remove proxy-mode from kube-proxy-arg/g,
    (scene) =>
      setFlag(
        scene,
        'kube-proxy-arg',
        scene.node.k3s.flags['kube-proxy-arg']?.value.replace(/proxy-mode=\w+/, '') ?? '',
      ),
  ],
  [
    /set egress-selector-mode to (\w+), the default, on all servers/g,
    (scene, value) => {
      for (const node of Object.values(scene.facts.nodes).filter(({ unit }) => unit.role === 'server'))
        setFlag({ ...scene, node: node as Scene['node'] }, scene.finding.detail.split(' ')[0] ?? '', value)
    },
  ],
  [
    /add it to the inventory under k3s\.harmlessFlags/g,
    ({ inventory, finding }) => inventory.k3s.harmlessFlags.push(finding.detail.split(' ')[0] ?? ''),
  ],
  [/"KillMode=(\w+)"/g, ({ node }, killMode) => Object.assign(node.unit, { killMode })],
]

/** The policy that a finding begins with. */
function policyOf({ facts, finding }: Scene) {
  const found = facts.kube.policies.find((one) => new RegExp(`${namespacedName(one)}\\b`).test(finding.detail))
  if (found === undefined) throw new Error(`this finding names no policy: ${finding.detail}`)
  return found
}

function addPeers(scene: Scene, peers: object[]): void {
  const { spec } = policyOf(scene)
  const added = policySpecSchema.parse({ ingress: [{ from: peers }] }).ingress.flatMap(({ from }) => from)
  for (const rule of spec.ingress) rule.from.push(...added)
  for (const rule of spec.egress) rule.to.push(...added)
}

const blocksFor = (addresses: (string | null | undefined)[]) =>
  addresses.flatMap((one) => (one ? { ipBlock: { cidr: `${one.split('/')[0]}/${one.includes(':') ? 128 : 32}` } } : []))
const internalIps = ({ facts }: Scene) => facts.kube.nodes.flatMap((node) => [node.internalIp, node.internalIp6])

const objects: Action[] = [
  [
    /set externalTrafficPolicy: (Local|Cluster) on ((?:\S+\/[\w-]+(?:, )?)+)/g,
    ({ facts }, policy, names) => {
      for (const one of facts.kube.services)
        if (names.split(/, ?/).includes(namespacedName(one))) one.localOnly = policy === 'Local'
    },
  ],
  [/add an ipBlock for (\S+) to the policy/g, (scene, cidr) => addPeers(scene, [{ ipBlock: { cidr } }])],
  [
    /each node's InternalIP to the rule|without a tunnel for its InternalIP|these addresses, add them to the rule's ipBlocks/g,
    (scene) => addPeers(scene, blocksFor(internalIps(scene))),
  ],
  [
    /both the former and the new address of each node.* only all of that range/g,
    (scene) => {
      const former = blocksFor(scene.facts.kube.nodes.map(({ podCidr }) => podCidr))
      addPeers(scene, [...former, { ipBlock: { cidr: scene.inventory.cilium.move.podCidr } }])
    },
  ],
  [
    /migrate policies -o FOLDER/g,
    (scene) => {
      const [{ facts, inventory }, own] = [scene, policyOf(scene)]
      // Another finding of that policy may have had the same edit.
      const edit = surveyOf(facts, inventory).edits.find(({ policy }) => policy === own)
      if (edit) facts.kube.policies = facts.kube.policies.flatMap((one) => (one === own ? edit.edited : one))
    },
  ],
  [
    /widen the range to the node's whole pod range/g,
    (scene) => {
      const ranges = podRanges(scene.facts)
      for (const block of placedRules(policyOf(scene)).flatMap(({ rule }) => blocksIn(rule)))
        block.cidr = ranges.find((range) => isInCidr(block.cidr, range)) ?? block.cidr
    },
  ],
  [
    /add a podSelector and a namespaceSelector for these pods to the rule/g,
    (scene) => {
      const named = scene.facts.kube.pods.filter((pod) => scene.finding.detail.includes(`${workloadTitle(pod)} ->`))
      addPeers(
        scene,
        named.map(({ labels: { app } }) => ({ podSelector: { matchLabels: { app } }, namespaceSelector: {} })),
      )
    },
  ],
  [
    /give these pods a label of their own, and select that/g,
    (scene) => {
      const { spec } = policyOf(scene)
      for (const { labels } of scene.facts.kube.pods) if (matches(spec.podSelector, labels)) labels.own = 'yes'
      spec.podSelector = { matchLabels: { own: 'yes' }, matchExpressions: [] }
    },
  ],
  [
    /delete the policies that you do not want enforced/g,
    ({ facts: { kube } }) => Object.assign(kube, { policies: [] }),
  ],
  [
    /^give these pods hostNetwork/g,
    ({ facts, finding }) => {
      for (const pod of facts.kube.pods) if (finding.detail.startsWith(flowNameOf(pod))) pod.hostNetwork = true
    },
  ],
]

const commands: Action[] = [
  [
    /systemctl stop ([\w. -]+\.(?:service|timer))/g,
    ({ node }, units) => {
      for (const unit of units.split(' ')) node.upkeep.units[unit] = 'inactive'
    },
  ],
  [/(ManageForeign\w+)=(no)/g, ({ node }, key, value) => Object.assign(node.upkeep.networkd, { [key]: value })],
  [/&& mount (\S+)/g, ({ node }, path) => node.kernel.mounts.push({ type: 'bpf', path })],
  [/: rm (\S+)\./g, ({ node }, path) => delete node.cni.files[path]],
  [/ip rule add (.*) priority (\d+)/g, ({ node }, rule, at) => node.network.rules.push(`${at}: from all ${rule}`)],
  [
    /kubectl delete node (\S+)/g,
    ({ facts: { kube } }, gone) => Object.assign(kube, { nodes: kube.nodes.filter(({ name }) => name !== gone) }),
  ],
  [
    /kubectl -n (\S+) scale (\w+)[ /](\S+) --replicas[= ]0/g,
    ({ facts: { kube } }, namespace, kind, name) => {
      kube.pods = kube.pods.filter(
        (pod) => pod.namespace !== namespace || workloadForKubectl(pod) !== `${kind}/${name}`,
      )
    },
  ],
]

/** The CNI configuration that a finding names. */
const cniFileOf = ({ node, finding }: Scene): string =>
  Object.keys(node.cni.files).find((path) => finding.detail.includes(path)) ?? ''

const uplinksOf = ({ facts }: Scene) =>
  Object.values(facts.nodes).flatMap(({ network }) => network.links.filter(({ name }) => name === 'eth0'))

const hosts: Action[] = [
  [
    /move that file to another folder|^remove the plugin before the run/g,
    (scene) => delete scene.node.cni.files[cniFileOf(scene)],
  ],
  [/rename the file so that it sorts before/g, ({ node }) => Object.assign(node.kernel, { lateRpFilter: [] })],
  [/^remove the template/g, ({ node }) => Object.assign(node.k3s, { containerdTemplate: false })],
  [/do the same for cilium_\w+ in that file/g, ({ node }) => Object.assign(node.upkeep, { flannelOffloads: [] })],
  [
    /^first update the kernel of .* Linux ([\d.]+),/g,
    ({ facts }, kernel) => Object.values(facts.nodes).map(({ host }) => Object.assign(host, { kernel })),
  ],
  [/make that file remove Cilium's interfaces/g, ({ node }) => Object.assign(node.upkeep, { killing: [] })],
  [
    /put (\S+)=1 and \S+ into a file in \/etc\/sysctl.d/g,
    ({ node }, name) => Object.assign(node.kernel.sysctls, { [name]: '1' }),
  ],
  [/give that program another port/g, ({ node }) => node.network.udpPorts.pop()],
  [
    /give their interfaces the same MTU/g,
    (scene) => uplinksOf(scene).map((link) => Object.assign(link, { mtu: 1500 })),
  ],
  [
    /^raise the MTU to (\d+)/g,
    (scene, mtu) => uplinksOf(scene).map((link) => Object.assign(link, { mtu: Number(mtu) })),
  ],
  [
    /set one value on all servers/g,
    ({ facts: { nodes }, finding }) => {
      const [key = ''] = finding.detail.split(' ')
      for (const { k3s, unit } of Object.values(nodes))
        if (unit.role === 'server') Object.assign(k3s.flags, { [key]: nodes.s1?.k3s.flags[key] })
    },
  ],
  [
    /add the same rules for Cilium's pod range (\S+)\. Add those of FORWARD to the table mangle/g,
    (scene, range) =>
      editRules(scene, scene.finding.detail.split(' ')[0] ?? '', (text) => {
        const copies = (text.match(/^-A FORWARD .*\n/gm) ?? []).map((rule) => rule.replace(/-s \S+/, `-s ${range}`))
        return `${text}*mangle\n:FORWARD ACCEPT [0:0]\n${copies.join('')}COMMIT\n`
      }),
  ],
  [
    /^restart K3s on (\w+), or undo the edit/g,
    (scene) =>
      setFlag(
        scene,
        scene.finding.detail.split(' ')[0] ?? '',
        /K3s runs with (\S+)/.exec(scene.finding.detail)?.[1] ?? '',
      ),
  ],
]

const workloads: Action[] = [
  [
    /flux suspend helmrelease (\S+)/g,
    ({ facts }, name) => Object.assign(facts.kube.flux.find((one) => one.name === name) ?? {}, { suspended: true }),
  ],
  [
    /add a replica on another node first/g,
    ({ facts }) => facts.obstacles?.disruptionBudgets.map((one) => Object.assign(one, { allowed: 1, healthy: 2 })),
  ],
  // The facts list only webhooks that fail.
  [/set the webhook's failurePolicy to Ignore/g, ({ facts }) => facts.obstacles?.webhooks.splice(0)],
  [
    /kubectl label namespace (\S+) (\S+)=(\w+)/g,
    ({ facts }, name, key, value) =>
      Object.assign(facts.kube.namespaces.find((one) => one.name === name)?.labels ?? {}, { [key]: value }),
  ],
  [
    /give these pods other host ports/g,
    ({ facts }) => facts.kube.pods.map((pod) => Object.assign(pod, { hostPorts: pod.hostPorts.map(() => 8080) })),
  ],
  [/^use an IP address instead/g, (scene) => writeValue(scene, 'k8sServiceHost', scene.facts.nodes.s1?.address)],
]

/** Advice to wait, to look, to repair or replace something, or to stay. No file or object says that it was followed. */
const noEdits = [
  /^(wait until|stay with|find out why|read |compare them with|start K3s|synchronise them|free some space|take a backup)/,
  /^(stop other programs that write|update the kernel$|use a kernel|this node cannot run|on \w+: \S+ install|before you upgrade Cilium|first upgrade|upgrade K3s)/,
  /^(after the (run|move), test|check that|if they take that long|if TCP hangs|if this node also forwards)/,
  /reboot the node after the run$|in every firewall between them$|^list only the nodes of one cluster|linux-modules-extra/,
]
export const isNoEdit = (fix: string): boolean => noEdits.some((words) => words.test(fix))

/** Changes its arguments. @throws if it understands nothing of the advice */
export function follow(finding: Finding, facts: Facts, inventory: Inventory): void {
  const scene = { facts, inventory, finding, node: facts.nodes[finding.target ?? ''] as Scene['node'] }
  if (finding.commands) {
    runCommands(scene)
    return
  }
  const steps = [...firewalls, ...files, ...k3s, ...objects, ...commands, ...hosts, ...workloads].flatMap(
    ([words, act]) =>
      [...(finding.fix ?? '').matchAll(words)].map(
        ([, ...groups]) =>
          () =>
            act(scene, ...groups),
      ),
  )
  if (steps.length === 0) throw new Error(`no pattern of test/support/advice.ts matches this advice: ${finding.fix}`)
  for (const step of steps) step()
}
