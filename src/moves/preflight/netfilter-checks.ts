import { ciliumPodRanges } from '../../cluster/cilium/kept-range.ts'
import { flannelDatapath } from '../../cluster/firewall/datapath.ts'
import { type Firewall, filterChains, firewallOf } from '../../cluster/firewall/firewall.ts'
import { ruleName } from '../../cluster/firewall/idle-rules.ts'
import { rulesStoppingPods } from '../../cluster/firewall/openings.ts'
import { deniesOthers } from '../../cluster/firewall/rules.ts'
import { nftRulesForFlannel } from '../../cluster/firewall/rules-for-pods.ts'
import { flannelBridge, isFlannelTunnel } from '../../cluster/flannel/names.ts'
import { backendOf, backends } from '../../cluster/flannel/network.ts'
import { commandOn, installAdvice } from '../../cluster/host/programs.ts'
import { type RulesetName, rulesetNames } from '../../cluster/netfilter/facts.ts'
import { parse, type Rule, tableOf, targetOf, wordsOf } from '../../cluster/netfilter/ruleset.ts'
import type { Finding } from '../../engine/model.ts'
import type { Move } from '../../inventory/move.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew, onEachNode, orFine } from '../../model/steps/finding.ts'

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
const dropsValidPackets = (rule: Pick<Rule, 'text'>): boolean =>
  /^(DROP|REJECT)$/.test(targetOf(rule) ?? '') && !/--rt-type |state INVALID /.test(rule.text)

/**
 * The rules of one rule set that name flannel's pods, and have no copy for Cilium's. Each has its table, as in `Firewall`.
 * @returns as `spare` those that only accept, where no packet depends on that. `own-rules-accept` says what pods would lose in INPUT
 */
function iptablesRulesForFlannel(firewall: Firewall, ruleset: RulesetName, isShared: boolean, ranges: PodRanges) {
  const { name, netfilter } = firewall.node
  const tables = parse(netfilter.rulesets[ruleset] ?? '', `${name}: ${ruleset}`)
  const ofFlannel = (rule: Rule) => namesFlannel(rule, ranges.gone, ranges.next[0] ?? '')
  const named = tables.flatMap((table) => {
    // Only in Kubernetes' backend can a plain rule for the pod range be flannel's.
    const foreign = table.rules.filter((rule) => !isShared || isForeign(rule))
    // Cilium accepts its pods' packets before the owner's rules in filter's FORWARD, so their copies stand in mangle.
    const inMangle = isShared && table.name === 'filter' ? tableOf(tables, 'mangle').rules : []
    const copies = [...foreign, ...inMangle.filter(({ chain }) => chain === 'FORWARD')].filter((one) => !ofFlannel(one))
    const ofCilium = new Set(copies.map((rule) => forAnyPod(rule, ranges.next)))
    return foreign
      .filter((rule) => ofFlannel(rule) && !ofCilium.has(forAnyPod(rule, ranges.today)))
      .map(({ text }) => `${ruleset.replace('-', 'tables-')} -t ${table.name} ${text}`)
  })
  const needed = filterChains(firewall, ruleset)
    // In the backend that Kubernetes uses, Cilium accepts its pods in FORWARD.
    .filter(({ hook }) => hook === 'output' || (hook === 'forward' && !isShared))
    .filter((base) => deniesOthers(base) || base.reached.some(({ rule }) => dropsValidPackets(rule)))
    .flatMap(({ reached }) => reached.map(({ rule }) => rule.text))
  const isSpare = (text: string) =>
    /^\S+ -t filter /.test(text) && targetOf({ text }) === 'ACCEPT' && !needed.includes(text)
  return Object.groupBy(named, (text) => (isSpare(text) ? 'spare' : 'lost'))
}

/** `gone`: those of `today`, unless Cilium keeps them. */
type PodRanges = Record<'today' | 'gone' | 'next', readonly string[]>

export const independent = about('foreign-rules', 'other firewall rules do not depend on flannel or kube-router')

export function foreignRules(facts: Facts, move: Move): Finding[] {
  const [today, next, backend] = [flannelDatapath(facts).podRanges, ciliumPodRanges(facts, move), backendOf(facts)]
  const isKept = move.kind === 'in-place'
  const ranges = { today, gone: isKept ? [] : today, next }
  const goesAway = isKept
    ? [flannelBridge, backends[backend].links?.[0] ?? []].flat().join(' or ')
    : today.join(' and ')
  const interfaces = `lxc+, cilium_host${backend === 'host-gw' ? '' : ' and cilium_vxlan'}`
  const found = onEachNode(facts, 'netfilter', independent, ({ rulesets }, here, node) => {
    const firewall = firewallOf(node)
    // These are judged by what opens.
    const stopping = rulesStoppingPods(facts, firewall)
    function findingsOf(where: string, lost: readonly string[], spare: readonly string[], fix: string): Finding[] {
      const detail = (rules: readonly string[]) =>
        `${where} has rules for ${isKept ? '' : `today's pod range ${goesAway} or `}flannel's interfaces, which will not apply to Cilium's pods: ${firstFew(rules.map((text) => text.replace(/^\S+ -t \S+ /, '')))}`
      const onlyAccept = 'They only accept, and a port that pods would lose has a finding of its own'
      return [
        ...(lost.length === 0 ? [] : [here.harms(lost.map(ruleName), detail(lost), fix)]),
        ...(spare.length === 0 ? [] : [here.notes(`${detail(spare)}. ${onlyAccept}`, fix)]),
      ]
    }
    const ofIptables = rulesetNames.flatMap((ruleset) => {
      const isShared = kubernetesChainLine.test(rulesets[ruleset] ?? '')
      const { lost: named = [], spare = [] } = iptablesRulesForFlannel(firewall, ruleset, isShared, ranges)
      const lost = named.filter((text) => !stopping.has(text))
      const fix = isKept
        ? `add the same rules for the pod range ${today[Number(ruleset.startsWith('ip6'))] ?? today[0]}, or for Cilium's interfaces: ${interfaces}`
        : `add the same rules for Cilium's pod range ${next[0]}`
      const isBypassed = isShared && lost.some((text) => /^\S+ -t filter -A FORWARD /.test(text))
      const place = isBypassed ? '. Add those of FORWARD to the table mangle, with DROP in place of REJECT' : ''
      const findings = findingsOf(ruleset, lost, spare, fix + place)
      const forward = filterChains(firewall, ruleset).find(({ hook }) => hook === 'forward')
      if (!isShared || forward === undefined || !deniesOthers(forward)) return findings
      return findings.concat(
        here.warns(
          `FORWARD drops by default in ${ruleset}. kube-router's ACCEPT rules will be removed, and Cilium adds its own only for its interfaces (k3s#7203)`,
          'if this node also forwards traffic that is not for pods, add rules that accept it',
        ),
      )
    })
    const { lost, spare } = nftRulesForFlannel(firewall, ranges.gone, next)
    return [...ofIptables, ...findingsOf('nftables', lost, spare, `add the same rules for ${next.join(' and ')}`)]
  })
  return orFine(found, independent, `no other rule names ${goesAway}, and Kubernetes' FORWARD accepts by default`)
}

export const restorable = about('iptables-restorable', "iptables' tables have only rules that iptables can restore")

export function rulesOfIptablesOnly(facts: Facts): Finding[] {
  const found = onEachNode(facts, 'netfilter', restorable, ({ nativeRules = [] }, here, { name }) =>
    nativeRules.length === 0
      ? null
      : here.blocks(
          `on ${name}, nft has added rules to iptables' tables. iptables would restore these rules without their conditions: ${firstFew(nativeRules)}`,
          'move these rules into a table of their own, such as "nft add table inet mine"; migrate never touches such a table',
        ),
  )
  return orFine(found, restorable, 'yes')
}

export const oneBackend = about('iptables-backend', 'Kubernetes has its rules in only one backend of iptables')

export function oneIptablesBackend(facts: Facts): Finding[] {
  return onEachNode(facts, 'netfilter', oneBackend, (netfilter, here, node) => {
    const saver = (backend: string) => commandOn(node, `iptables-${backend}-save`)
    const used = rulesetNames.filter((ruleset) => kubernetesChainLine.test(netfilter.rulesets[ruleset] ?? ''))
    const [backend, second] = new Set(used.map((ruleset) => ruleset.split('-')[1]))
    if (second !== undefined)
      return here.warns(
        `Kubernetes has rules in ${used.join(' and ')}. Some of these rules are left over, but still apply`,
        "migrate removes the rules of kube-router and flannel from both backends. To remove kube-proxy's old rules too, reboot the node after the run",
      )
    if (backend !== undefined) return here.fine(backend)
    return ['nft', 'legacy'].every((one) => node.host.commands[`iptables-${one}-save`] === false)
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
