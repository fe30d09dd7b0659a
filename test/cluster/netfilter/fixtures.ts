import { readFileSync } from 'node:fs'

/** Recordings of `iptables-save -c` on K3s 1.21.3 and Cilium 1.13.9, with fewer policies, and rules written like kube-router 2.6.3's. */
export const rulesFixtures = [
  'k3s-1.21.3-hostport.nft.rules',
  'k3s-1.21.3.legacy.rules',
  'k3s-1.21.3.ip6.rules',
  'kube-router-2.6.3.rules',
  'cilium-1.13.9-beside-flannel.nft.rules',
] as const

export const fixture = (name: string): string =>
  readFileSync(new URL(`../../fixtures/netfilter/${name}`, import.meta.url), 'utf8')

/** The same text without its comments and counters. */
export const asInFacts = (text: string): string =>
  text
    .replace(/^(#[^\n]*)?\n/gm, '')
    .replace(/^(:\S+ \S+)( \[\d+:\d+\])?$/gm, '$1 [0:0]')
    .replace(/^\[\d+:\d+\] /gm, '')

/** Rules and chains that look like those that are removed, but belong to others. */
export const foreign = {
  filter: [
    ':KUBE-ROUTER - [0:0]',
    ':KUBE-ROUTER-INPUTS - [0:0]',
    ':KUBE-POD-FW-mine - [0:0]',
    ':KUBE-NWPLCY-DEFAULTS - [0:0]',
    ':MY-KUBE-ROUTER-INPUT - [0:0]',
    ':FLANNEL-FWDS - [0:0]',
    ':CILIUM_INPUT_mine - [0:0]',
    ':DOCKER-USER - [0:0]',
    ':ufw-before-input - [0:0]',
    '-A INPUT -p tcp -m tcp --dport 22 -m comment --comment "see KUBE-ROUTER notes" -j ACCEPT',
    '-A INPUT -p udp -m udp --dport 8472 -m comment --comment "flannel and Cilium" -j ACCEPT',
    '-A INPUT -m comment --comment "-j KUBE-ROUTER-INPUT" -j ACCEPT',
    '-A INPUT -m comment --comment -j -j ACCEPT',
    '-A INPUT -m comment --comment "KUBE-ROUTER rule to explicitly ACCEPT traffic that comply to network policies" -j ACCEPT',
    '-A INPUT -m mark --mark 0x20000/0x20000 -j ACCEPT',
    '-A INPUT -j KUBE-ROUTER',
    '-A INPUT -j KUBE-ROUTER-INPUTS',
    '-A INPUT -j MY-KUBE-ROUTER-INPUT',
    '-A INPUT -j ufw-before-input',
    '-A FORWARD -j DOCKER-USER',
    '-A FORWARD -j FLANNEL-FWDS',
    '-A KUBE-ROUTER -s 192.0.2.0/24 -j DROP',
    '-A KUBE-POD-FW-mine -s 10.42.0.0/16 -m comment --comment "a \\"quoted\\" back\\\\slash" -j DROP',
    '-A DOCKER-USER -s 10.42.0.0/16 -j ACCEPT',
  ],
  nat: [
    ':CNI-DN-mine - [0:0]',
    ':FLANNEL-POSTRTGS - [0:0]',
    '-A POSTROUTING -s 10.42.0.0/16 -o eth1 -j MASQUERADE',
    '-A POSTROUTING -s 10.99.0.0/16 ! -d 224.0.0.0/4 -j MASQUERADE --random-fully',
    '-A POSTROUTING -j FLANNEL-POSTRTGS',
  ],
} as const

/** Adds chains and rules to the tables of a rule set. */
export function plant(text: string, lines: Readonly<Record<string, readonly string[]>>): string {
  let result = text
  for (const [table, planted] of Object.entries(lines)) {
    const at = result.indexOf(`*${table}\n`)
    if (at < 0) throw new Error(`the fixture has no table ${table}`)
    const end = result.indexOf('COMMIT\n', at)
    const chainsEnd = result.slice(0, end).lastIndexOf('\n:') + 1
    const chains = planted.filter((line) => line.startsWith(':')).map((line) => `${line}\n`)
    const rules = planted.filter((line) => !line.startsWith(':')).map((line) => `${line}\n`)
    const afterChains = result.indexOf('\n', chainsEnd) + 1
    result =
      result.slice(0, afterChains) +
      chains.join('') +
      result.slice(afterChains, end) +
      rules.join('') +
      result.slice(end)
  }
  return result
}

/** An iptables-nft-save whose first answer is changed by a command of sed, as if another program wrote rules meanwhile. */
export const tornOnce = (edit: string): string =>
  `if [ "$1" != --version ] && mkdir /run/torn 2>/dev/null; then /usr/sbin/iptables-nft-save "$@" | sed '${edit}'
else exec /usr/sbin/iptables-nft-save "$@"; fi`
