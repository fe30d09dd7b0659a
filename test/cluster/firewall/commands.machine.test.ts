/** The firewall commands of a plan run as printed, in a network namespace of their own. The next plan reads the kernel's rules. */

import { expect, test, vi } from 'vitest'
import { collect } from '../../../src/collect/collect.ts'
import { isBlocking } from '../../../src/engine/model.ts'
import { parseValuesFile } from '../../../src/inventory/values-file/parse.ts'
import { findingsText } from '../../../src/report/findings-text.ts'
import { choosePaths } from '../../../src/traffic/probes/node-paths.ts'
import { machine } from '../../collect/machine.ts'
import { foundInPlace } from '../../runbooks/spoiled.ts'
import { ufwRoot } from '../../setup/tools.ts'
import { keepInventory } from '../../support/kept-facts.ts'
import { runningOn } from '../../support/on-network.ts'
import { stagesFit } from '../../support/stage-rules.ts'
import { dropped, ofKubeRouter } from './wired.ts'

vi.setConfig({ testTimeout: 600_000 })

const [node, neighbour] = ['192.168.77.11', '192.168.77.254']
const options = { address: node, clock: { nowMs: Date.now, sleep: () => Promise.resolve() } }
const ofFirewalls = /^(firewall-(kept|passes|pods)|foreign-rules|own-rules-accept|ports-open|tunnel-new)$/
const withHubble = 'hubble: {enabled: true, relay: {enabled: true}}\nprometheus: {enabled: true}'

interface Cluster {
  backend?: string
  dualStack?: boolean
  values?: string
}

/** What a plan says of the firewall of s1. No port of s1 could be tried, so its rules alone decide. */
async function plan(setup: string, { backend = 'vxlan', dualStack = false, values }: Cluster) {
  const [facts, inventory] = [runningOn(backend, { dualStack }), structuredClone(keepInventory)]
  if (values) inventory.cilium.wanted = parseValuesFile(Buffer.from(values), 'v.yaml')
  const programs = { systemctl: 'test "$3" = ufw.service && test -e /run/with-ufw' }
  Object.assign(facts.nodes.s1, await collect(machine('s1', { setup, programs }), ['netfilter', 'firewall'], options))
  facts.nodes.s1.network.tcpListeners = [22, 6443, 9100, 10_250].map((port) => ({ address: '*', port }))
  facts.paths = choosePaths(facts, inventory.cilium).map((path) => ({
    ...path,
    outcome: path.to === 's1' ? 'not-tried' : 'open',
    listening: true,
    why: null,
  }))
  const ofStages = values ? stagesFit({ inventory, facts }) : []
  return [...foundInPlace(facts, inventory), ...ofStages].filter(({ id }) => ofFirewalls.test(id))
}

/** The lines below the name of s1, on a narrow screen. */
function printedFor(findings): string {
  const lines = findingsText(findings, { colour: false, width: 60, verbose: false })
  const below = lines.slice(lines.findIndex((line) => /^ {2}On s1[,:]/.test(line)) + 1)
  return below
    .slice(
      0,
      [...below, ''].findIndex((line) => !line.startsWith('    ')),
    )
    .join('\n')
}

/** @returns the owner's rules, and then the printed commands */
async function followed(setup: string, cluster: Cluster = {}): Promise<string> {
  const first = await plan(setup, cluster)
  expect(first.filter(isBlocking)).not.toEqual([])
  // `set -e` ignores a failure in the middle of a list.
  const advised = `${setup}\n${printedFor(first).replace(/^.+$/gm, '{ $& ; } >/dev/null || exit 1')}`
  const left = (await plan(advised, cluster)).filter((one) => isBlocking(one) || one.commands)
  // The other nodes have no firewall.
  const ofS1 = left.filter(({ id, detail }) => id !== 'tunnel-new' || detail.includes('s1'))
  expect(ofS1.map(({ detail }) => detail)).toEqual([])
  return advised
}

const lines = (program: string, ...rules: string[]) => rules.map((rule) => `${program} ${rule}`).join('\n')
const kubernetes = (backend: string) =>
  `iptables-${backend} -N KUBE-FORWARD\n${ofKubeRouter.replaceAll('-nft', `-${backend}`)}`
/** kube-router's rules end with the move, and Cilium's come first in FORWARD. */
const onCilium = (setup: string, backend = 'nft') =>
  `${setup}\n${lines(`iptables-${backend}`, '-F KUBE-ROUTER-INPUT', '-I FORWARD -i lxc+ -j ACCEPT')}`
const nft = (hook: string, rules: string) =>
  `nft -f - <<'EOF'\ntable inet mine {\nchain base {\ntype filter hook ${hook};\n${rules}\n}\n}\nEOF`

const onlySsh = (program: string) => lines(program, '-A INPUT -p tcp --dport 22 -j ACCEPT', '-A INPUT -j DROP')

test.concurrent.for([
  ['iptables-nft', 'nft', onlySsh('iptables-nft')],
  ['iptables-legacy', 'legacy', onlySsh('iptables-legacy')],
  ['nftables', 'nft', nft('input priority 0; policy drop', 'tcp dport 22 accept\niifname "cni0" accept')],
])('%s denies by default: pods keep the ports that are named, and get no other', async ([, backend, rules]) => {
  const advised = await followed(`${kubernetes(backend)}\n${rules}`, { values: withHubble })
  const [ofPod, ofNeighbour] = await Promise.all([
    dropped(onCilium(advised, backend), 'pod', node, [22, 4244, 5432, 6443, 9100, 10_250]),
    dropped(advised, 'far', node, [22, 4240, 4244, 9100]),
  ])
  expect({ ofPod, ofNeighbour }).toEqual({ ofPod: [5432], ofNeighbour: [4240, 4244, 9100] })
})

test.concurrent('an accepting rule stays behind the policies of kube-router', async () => {
  const policy = 'iptables-nft -I KUBE-ROUTER-INPUT -p tcp --dport 9100 -j DROP'
  const advised = await followed(`${kubernetes('nft')}\n${policy}\n${onlySsh('iptables-nft')}`)
  expect(await dropped(advised, 'pod', node, [9100, 10_250])).toEqual([9100])
})

test.concurrent('a rule that spares only cni0, in both families', async () => {
  const rule = '-A INPUT ! -i cni0 -p tcp --dport 9100 -j DROP'
  const setup = `${kubernetes('nft')}\n${lines('iptables-nft', rule)}\n${lines('ip6tables-nft', rule)}`
  const advised = await followed(setup, { dualStack: true })
  expect(await dropped(onCilium(advised), 'pod', node, [9100])).toEqual([])
})

const toNodes = '192.168.77.11,192.168.77.12,192.168.77.13,192.168.77.14'

test.concurrent.for([
  ['their network', lines('iptables-nft', '-A INPUT ! -s 192.168.77.0/24 -p udp --dport 8472 -j DROP'), []],
  [
    'each node',
    lines(
      'iptables-nft',
      `-A INPUT -s ${toNodes} -p udp --dport 8472 -j ACCEPT`,
      '-A INPUT -p udp --dport 8472 -j DROP',
    ),
    [4240, 4244, 9962],
  ],
  [
    'each node, in nftables',
    nft('input priority 0', `ip saddr != { ${toNodes} } udp dport 8472 drop`),
    [4240, 4244, 9962],
  ],
] as const)(
  "flannel's port is open to %s: so are the ports of the move and of the values file",
  async ([, rules, closed]) => {
    const advised = await followed(`${kubernetes('nft')}\n${rules}`, { values: withHubble })
    const asNode = `${advised}\nip -n far addr add 192.168.77.12/24 dev far; ip -n far route add ${node} dev far src 192.168.77.12`
    const from = (setup: string, client: string) => dropped(setup, client, node, [22, 4240, 4244, 9962])
    expect(await Promise.all([from(advised, 'far'), from(asNode, 'far'), from(onCilium(advised), 'pod')])).toEqual([
      closed,
      [],
      [],
    ])
  },
)

test.concurrent.for(['wireguard-native', 'host-gw'])('the first tunnel after %s', async (backend) => {
  const rules = lines(
    'iptables-nft',
    '-A INPUT -i eth0 -j ACCEPT',
    '-A INPUT -s 10.42.0.0/16 -j ACCEPT',
    '-P INPUT DROP',
  )
  const values = backend === 'host-gw' ? 'routingMode: tunnel' : undefined
  await followed(`${kubernetes('nft')}\n${rules}`, { backend, values })
})

/** To the outside alone: no command keeps a rule for the traffic between pods. */
const mail = '-o eth0 -p tcp -m multiport --dports 25,587'

test.concurrent.for([
  [
    'REJECT',
    'nft',
    lines('iptables-nft', `-A FORWARD -s 10.42.0.0/16 ${mail} -m comment --comment "no 'spam'; \\$(exit)" -j REJECT`),
    [25, 587],
  ],
  [
    'an exception, in a chain of its own',
    'legacy',
    lines(
      'iptables-legacy',
      '-N mine',
      '-A FORWARD -j mine',
      '-A mine -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT',
      `-A mine -d ${neighbour} -p tcp --dport 587 -j RETURN`,
      `-A mine -i cni0 ${mail} -j REJECT`,
    ),
    [25],
  ],
  [
    'an exception, in nftables',
    'nft',
    nft(
      'forward priority 0',
      `ip daddr ${neighbour} tcp dport 587 accept\niifname "cni0" oifname "eth0" tcp dport { 25, 587 } reject comment "no spam"`,
    ),
    [25],
  ],
  ['a log', 'nft', lines('iptables-nft', `-A FORWARD -s 10.42.0.0/16 ${mail} -j LOG --log-prefix "mail "`), []],
  ['all but cni0', 'nft', nft('forward priority 0', 'iifname != "cni0" oifname "eth0" drop'), []],
] as const)('a rule for forwarded packets keeps its effect: %s', async ([, backend, rules, closed]) => {
  const advised = await followed(`${kubernetes(backend)}\n${rules}`)
  expect(await dropped(onCilium(advised, backend), 'pod', neighbour, [25, 443, 587])).toEqual(closed)
})

/** Only this namespace sees its files. */
const ufw = `cp -r ${ufwRoot} /mnt/ufw; chmod -R go-w /mnt/ufw
if [ -d /mnt/ufw/lib ]; then cp -r /mnt/ufw/lib /mnt/ufw/usr; fi
mount -t overlay -o lowerdir=/mnt/ufw/usr:/usr none /usr
rm -rf /etc/ufw; cp -r /mnt/ufw/etc/ufw /etc; cp /usr/share/ufw/ufw.conf /usr/share/ufw/iptables/*.rules /etc/ufw
sed -E 's/^(IPT_SYSCTL|IPT_MODULES)=.*/\\1=/' /mnt/ufw/etc/default/ufw >/etc/default/ufw
sed -i 's/^LOGLEVEL=.*/LOGLEVEL=off/' /etc/ufw/ufw.conf
touch /run/with-ufw`
const withUfw = (...rules: string[]) =>
  `${ufw}\n{\n${lines('ufw', ...rules, '--force enable')}\n} >/dev/null\n${kubernetes('nft')}`

test.concurrent('ufw denies by default', async () => {
  const advised = await followed(withUfw('allow 22/tcp'))
  expect(await dropped(onCilium(advised), 'pod', node, [22, 5432, 6443, 9100, 10_250])).toEqual([5432])
})

test.concurrent("ufw closes only flannel's port", async () => {
  const setup = withUfw(
    'default allow incoming',
    'allow proto udp from 192.168.77.0/24 to any port 8472',
    'deny 8472/udp',
  )
  expect(await dropped(await followed(setup), 'far', node, [4240])).toEqual([])
})
