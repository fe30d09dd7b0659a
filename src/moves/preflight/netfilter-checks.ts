import { ciliumPodRange, ciliumPodRanges } from '../../cluster/cilium/kept-range.ts'
import { ruleName } from '../../cluster/firewall/idle-rules.ts'
import { rulesStoppingPods } from '../../cluster/firewall/openings.ts'
import { nftRulesForFlannel } from '../../cluster/firewall/rules-for-pods.ts'
import { flannelBridge, isFlannelTunnel } from '../../cluster/flannel/names.ts'
import { backendOf, backends } from '../../cluster/flannel/network.ts'
import { commandOn, installAdvice } from '../../cluster/host/programs.ts'
import { rulesetNames } from '../../cluster/netfilter/facts.ts'
import {
  parse,
  type Rule,
  type Ruleset,
  type Table,
  tableOf,
  targetOf,
  wordsOf,
} from '../../cluster/netfilter/ruleset.ts'
import type { Finding } from '../../engine/model.ts'
import type { Move } from '../../inventory/move.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { about, firstFew, orFine } from '../../model/steps/finding.ts'

const kubernetesChain = /^(KUBE-|CNI-|FLANNEL-|CILIUM_)/
export const isKubernetesChain = (name: string): boolean => kubernetesChain.test(name)
const kubernetesChainLine = /^:KUBE-|^:FLANNEL-|^:CNI-/m
const kubernetesText = /kube-router|flanneld|KUBE-|CNI-HOSTPORT|cilium|cni-migrate/i
/** Rules of old flannel versions, which have no comment. */
const oldFlannelRule = /^-A (FORWARD|POSTROUTING) (! )?-[sd] \S+ ((! )?-d \S+ )?-j (ACCEPT|RETURN|MASQUERADE)/

/** Whether a rule is neither from Kubernetes, nor from its network, nor from migrate. */
export const isForeign = ({ chain, text }: Rule): boolean =>
  !kubernetesChain.test(chain) && !kubernetesText.test(text) && !oldFlannelRule.test(text)

/** Whether a rule names flannel's interfaces, or a part of today's pod range that does not include Cilium's. */
function namesFlannel(rule: Rule, clusterCidrs: readonly string[], podCidr: string): boolean {
  if (!isForeign(rule) || isKubernetesChain(targetOf(rule) ?? '')) return false
  const overlaps = (word: string) => clusterCidrs.some((cidr) => isInCidr(word, cidr) || isInCidr(cidr, word))
  // A rule that drops all but the pods' packets goes on working. What it would begin to drop has findings of its own.
  const words = wordsOf(rule).filter((_, at, all) => all[at - 2] !== '!' || !dropsValidPackets(rule))
  return words.some(
    (word) =>
      word === flannelBridge ||
      (isFlannelTunnel(word) && !word.includes(' ')) ||
      (overlaps(word) && !isInCidr(podCidr, word)),
  )
}

/** A rule's text without the way in which it names pods: the same for `-i cni0`, `-i lxc+` and `-s` with their range. */
function forAnyPod(rule: Rule, ranges: readonly string[]): string {
  const sides = new Set<string>()
  const rest = wordsOf(rule)
    .join(' ')
    .replace(/(! )?-([iosd]) (\S+) /g, (match, not = '', option, value) => {
      if (!ranges.some((range) => isInCidr(value, range)) && !/^(cni0$|flannel[.-]|lxc|cilium(?!_wg))/.test(value))
        return match
      sides.add(`${not}${'is'.includes(option) ? 'from' : 'to'}`)
      return ''
    })
  // The table mangle has no REJECT.
  const effect = rest.replace(/(-m conntrack --ctstate NEW )?-j (DROP|REJECT.*)$/, '-j DROP')
  return `${rule.chain} ${[...sides].sort()} ${effect}`
}

/** ufw always drops invalid packets, and those with a routing header. */
const dropsValidPackets = (rule: Rule): boolean =>
  /^(DROP|REJECT)$/.test(targetOf(rule) ?? '') && !/--rt-type |state INVALID /.test(rule.text)

/**
 * Whether nothing is lost with a rule that only accepts. `own-rules-accept` says what pods would lose in INPUT.
 * @param isShared Kubernetes uses this backend, so Cilium accepts its pods in its FORWARD
 */
function isSpare(table: Table, rule: Rule, isShared: boolean): boolean {
  const isNeededIn = (chain: string) => {
    const reached = rulesFrom(table, chain)
    const denies = deniesOthers(table, chain) || reached.some(dropsValidPackets)
    return denies && reached.some(({ text }) => text === rule.text)
  }
  if (table.name !== 'filter' || targetOf(rule) !== 'ACCEPT') return false
  return !isNeededIn('OUTPUT') && (isShared || !isNeededIn('FORWARD'))
}

const onlyAccept = 'They only accept, and a port that pods would lose has a finding of its own'
const ofNft = (rules: readonly string[]): string =>
  `nftables has rules for flannel's pods, which will not apply to Cilium's: ${firstFew(rules)}`

export const independent = about('foreign-rules', 'other firewall rules do not depend on flannel or kube-router')

export function foreignRules(facts: Facts, move: Move): Finding[] {
  const server = Object.values(facts.nodes).find((node) => node.unit.role === 'server')
  const clusterCidrs = (server?.k3s.flags['cluster-cidr']?.value ?? '').split(',').filter((cidr) => cidr !== '')
  const ranges = clusterCidrs.join(' and ')
  const isKept = move.kind === 'in-place'
  const podCidr = ciliumPodRange(facts, move)
  const [podRanges, backend] = [ciliumPodRanges(facts, move), backendOf(facts)]
  const goesAway = isKept ? [flannelBridge, backends[backend].links?.[0] ?? []].flat().join(' or ') : ranges
  const interfaces = `lxc+, cilium_host${backend === 'host-gw' ? '' : ' and cilium_vxlan'}`
  const found = Object.values(facts.nodes).flatMap((node) => {
    const { name, netfilter } = node
    const here = independent.on(name)
    const stopping = rulesStoppingPods(facts, node)
    const native = nftRulesForFlannel(node, isKept ? [] : clusterCidrs, podRanges)
    return [
      ...rulesetNames.flatMap((ruleset) => {
        const text = netfilter.rulesets[ruleset]
        if (!text) return []
        const parsed = parse(text, `${name}: ${ruleset}`)
        const isShared = kubernetesChainLine.test(text)
        const named = parsed.flatMap((table) => {
          // Only in Kubernetes' backend can a plain rule for the pod range be flannel's.
          const foreign = table.rules.filter((rule) => !isShared || isForeign(rule))
          const ofFlannel = (rule: Rule) => namesFlannel(rule, isKept ? [] : clusterCidrs, podCidr)
          // Cilium accepts its pods' packets before the owner's rules in filter's FORWARD, so their copies stand in mangle.
          const copies = parsed
            .filter((other) => isShared && table.name === 'filter' && other.name === 'mangle')
            .flatMap(({ rules }) => rules)
            .filter(({ chain }) => chain === 'FORWARD')
          const ofCilium = new Set(
            [...foreign, ...copies].filter((rule) => !ofFlannel(rule)).map((rule) => forAnyPod(rule, podRanges)),
          )
          const placed = ({ text }: Rule) => `${ruleset.replace('-', 'tables-')} -t ${table.name} ${text}`
          return (
            foreign
              .filter((rule) => ofFlannel(rule) && !ofCilium.has(forAnyPod(rule, clusterCidrs)))
              // These are judged by what opens.
              .filter((rule) => !stopping.has(placed(rule)))
              .map((rule) => ({
                text: rule.text,
                name: ruleName(placed(rule)),
                isSpare: isSpare(table, rule, isShared),
                isBypassed: isShared && table.name === 'filter' && rule.chain === 'FORWARD',
              }))
          )
        })
        const { spare = [], lost = [] } = Object.groupBy(named, (rule) => (rule.isSpare ? 'spare' : 'lost'))
        const detail = (some: typeof named) =>
          `${ruleset} has rules for ${isKept ? '' : `today's pod range ${ranges} or `}flannel's interfaces, which will not apply to Cilium's pods: ${firstFew(some.map((rule) => rule.text))}`
        const fix = isKept
          ? `add the same rules for the pod range ${clusterCidrs[Number(ruleset.startsWith('ip6'))] ?? ranges}, or for Cilium's interfaces: ${interfaces}`
          : `add the same rules for Cilium's pod range ${podCidr}`
        const names = lost.map((rule) => rule.name)
        const place = lost.some((rule) => rule.isBypassed)
          ? '. Add those of FORWARD to the table mangle, with DROP in place of REJECT'
          : ''
        return [
          ...(lost.length === 0 ? [] : [here.harms(names, detail(lost), fix + place)]),
          ...(spare.length === 0 ? [] : [here.notes(`${detail(spare)}. ${onlyAccept}`, fix)]),
          ...(isShared && filterOf(parsed).some((table) => deniesOthers(table, 'FORWARD'))
            ? [
                here.warns(
                  `FORWARD drops by default in ${ruleset}. kube-router's ACCEPT rules will be removed, and Cilium adds its own only for its interfaces (k3s#7203)`,
                  'if this node also forwards traffic that is not for pods, add rules that accept it',
                ),
              ]
            : []),
        ]
      }),
      ...(native.lost.length === 0
        ? []
        : [
            here.harms(
              native.lost.map(ruleName),
              ofNft(native.lost),
              `add the same rules for ${podRanges.join(' and ')}`,
            ),
          ]),
      ...(native.spare.length === 0 ? [] : [here.notes(`${ofNft(native.spare)}. ${onlyAccept}`)]),
    ]
  })
  return orFine(found, independent, `no other rule names ${goesAway}, and Kubernetes' FORWARD accepts by default`)
}

export const restorable = about('iptables-restorable', "iptables' tables have only rules that iptables can restore")

export function rulesOfIptablesOnly(facts: Facts): Finding[] {
  const found = Object.values(facts.nodes).flatMap(({ name, netfilter: { nativeRules = [] } }) =>
    nativeRules.length === 0
      ? []
      : restorable
          .on(name)
          .blocks(
            `on ${name}, nft has added rules to iptables' tables. iptables would restore these rules without their conditions: ${firstFew(nativeRules)}`,
            'move these rules into a table of their own, such as "nft add table inet mine"; migrate never touches such a table',
          ),
  )
  return orFine(found, restorable, 'yes')
}

/** The first rule set of a source's family whose INPUT denies by default. */
export function denyingInput({ name, netfilter, firewall }: NodeFacts, source: string): string | undefined {
  if (firewall?.ufw || firewall?.firewalld) return undefined
  return rulesetNames
    .filter((ruleset) => ruleset.startsWith('ip6') === source.includes(':'))
    .find((ruleset) =>
      filterOf(parse(netfilter.rulesets[ruleset] ?? '', `${name}: ${ruleset}`)).some((table) =>
        deniesOthers(table, 'INPUT'),
      ),
    )
}

const filterOf = (ruleset: Ruleset): Table[] => ruleset.filter(({ name }) => name === 'filter')

const rulesByChain = (table: Table) => Map.groupBy(table.rules, ({ chain }) => chain)

/** Whether a built-in chain denies packets that match no condition: by its policy, or by a rule there or in a chain that it jumps to. */
function deniesOthers(table: Table, builtIn: string): boolean {
  const rules = rulesByChain(table)
  const visited = new Set([builtIn])
  const path = [(rules.get(builtIn) ?? []).values()]
  for (let current = path.at(-1); current !== undefined; current = path.at(-1)) {
    const { value: rule } = current.next()
    const target = rule === undefined ? 'RETURN' : matchesAll(rule) ? (targetOf(rule) ?? '') : ''
    if (target === 'ACCEPT') return false
    if (target === 'DROP' || target === 'REJECT') return true
    if (target === 'RETURN') path.pop()
    const jumped = rules.get(target)
    if (jumped === undefined || visited.has(target) || isKubernetesChain(target)) continue
    visited.add(target)
    path.push(jumped.values())
  }
  return table.chains.some(({ name, policy }) => name === builtIn && policy === 'DROP')
}

/** The rules of a chain and of all chains that it jumps to, except those of Kubernetes. */
function rulesFrom(table: Table, first: string): Rule[] {
  const rules = rulesByChain(table)
  const names = new Set([first])
  // A Set also visits what is added meanwhile.
  for (const name of names)
    for (const rule of rules.get(name) ?? []) {
      const target = targetOf(rule)
      if (target !== null && !isKubernetesChain(target)) names.add(target)
    }
  return [...names].flatMap((name) => rules.get(name) ?? [])
}

export const oneBackend = about('iptables-backend', 'Kubernetes has its rules in only one backend of iptables')

export function oneIptablesBackend(facts: Facts): Finding[] {
  return Object.values(facts.nodes).map((node) => {
    const { name, netfilter, host } = node
    const saver = (backend: string) => commandOn(node, `iptables-${backend}-save`)
    const here = oneBackend.on(name)
    const used = rulesetNames.filter((ruleset) => kubernetesChainLine.test(netfilter.rulesets[ruleset] ?? ''))
    const [backend, second] = new Set(used.map((ruleset) => ruleset.split('-')[1]))
    if (second !== undefined)
      return here.warns(
        `Kubernetes has rules in ${used.join(' and ')}. Some of these rules are left over, but still apply`,
        "migrate removes the rules of kube-router and flannel from both backends. To remove kube-proxy's old rules too, reboot the node after the run",
      )
    if (backend !== undefined) return here.fine(backend)
    return host.commands['iptables-nft-save'] === false && host.commands['iptables-legacy-save'] === false
      ? here.unknown(
          'neither the node nor its K3s has iptables-save, so its rules cannot be read',
          installAdvice(node, ['iptables']),
        )
      : here.unsure(
          'Kubernetes has no rules on this node',
          `find out why: ${saver('nft')} and ${saver('legacy')} print all rules`,
        )
  })
}

/** kube-proxy in IPVS mode ends this chain with a DROP for all packets (kubernetes pkg/proxy/ipvs). */
const endsWithDrop = new Set(['KUBE-SOURCE-RANGES-FIREWALL'])
const verdicts = new Set(['ACCEPT', 'DROP', 'REJECT'])

/** Whether a rule matches every packet: it has nothing but a comment before its target. */
function matchesAll(rule: Rule): boolean {
  const words = wordsOf(rule)
  const end = words.findIndex((word) => word === '-j' || word === '-g')
  const matches = words.slice(0, Math.max(end, 0))
  const comment = ['-m', 'comment', '--comment']
  return matches.length === 0 || (matches.length === 4 && comment.every((word, index) => matches[index] === word))
}

/**
 * Kubernetes' rules that accept or drop every packet. Normally, each of them matches only a mark, a state or an address. When another
 * version of iptables saves and restores the rules, this match can get lost: KUBE-FIREWALL then drops all packets.
 * @param text the output of iptables-save
 */
export function malformedRules(text: string): string[] {
  return tableOf(parse(text), 'filter')
    .rules.filter((rule) => rule.chain.startsWith('KUBE-') && !endsWithDrop.has(rule.chain))
    .filter((rule) => verdicts.has(targetOf(rule) ?? '') && matchesAll(rule))
    .map((rule) => rule.text)
}

/** The number of rules in each table. */
export const ruleCounts = (text: string): Record<string, number> =>
  Object.fromEntries(parse(text).map((table) => [table.name, table.rules.length]))
