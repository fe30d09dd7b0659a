/** Hosts on which kube-router would damage Cilium's rules, and so turn the firewall off: docs/old-iptables.md. Pure. */

import type { Finding } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, orFine } from '../../model/steps/finding.ts'
import { runningVersion } from '../k3s/identity-checks.ts'
import { sparesOtherChains } from '../k3s/release-table.ts'
import type { IptablesProgram } from '../netfilter/facts.ts'

/*
 * From 1.8.8 on, as in Cilium's image, iptables-nft writes `-m mark` as an expression of nftables. Earlier versions print
 * such a rule without that match (kube-router#1370). Before 2.12, kube-router saves and restores the whole table filter at each sync,
 * so Cilium's "ACCEPT for proxy traffic" comes back for every packet, ahead of the host's rules.
 */
const losesMarks = (program: IptablesProgram | null | undefined): boolean =>
  program?.backend === 'nft' && program.version.localeCompare('1.8.8', 'en', { numeric: true }) < 0

const damages = (program: IptablesProgram | null | undefined, k3sVersion: string): boolean =>
  losesMarks(program) && !sparesOtherChains(k3sVersion)

const check = about('iptables-beside-cilium', "K3s' iptables does not damage Cilium's rules")
const page = 'docs/old-iptables.md'

/** prefer-bundled-bin comes second: with it, the host's own iptables misreads the owner's rules, and can't delete them. */
const useLegacy = (node: string): string =>
  `on ${node}: update-alternatives --set iptables /usr/sbin/iptables-legacy && update-alternatives --set ip6tables /usr/sbin/ip6tables-legacy && reboot. If only K3s uses iptables there, a restart of K3s is enough: ${page}`

const wouldOpen = (program: IptablesProgram | null): string =>
  `iptables ${program?.version} (nf_tables). With that version, kube-router would damage a rule of Cilium, so that the host's firewall accepts every packet`

export const runsKubeRouter = ({ nodes }: Facts): boolean =>
  Object.values(nodes).some(
    ({ unit, k3s }) => unit.role === 'server' && k3s.flags['disable-network-policy']?.value !== 'true',
  )

function afterRestart({ name, k3s, netfilter: { programs } }: NodeFacts): Finding[] {
  if (programs === undefined || sparesOtherChains(k3s.version)) return []
  const here = check.on(name)
  if (programs.next === null)
    return [here.unknown("K3s' iptables does not report its version", `on ${name}, find out why: iptables --version`)]
  return losesMarks(programs.next)
    ? [here.blocks(`at its next start, K3s uses ${wouldOpen(programs.next)}`, useLegacy(name))]
    : []
}

function nowAndAfterRestart(facts: Facts, node: NodeFacts): Finding[] {
  if (sparesOtherChains(runningVersion(facts, node))) return afterRestart(node)
  const { name, unit, k3s, netfilter } = node
  const { running = null, next = null, host = null } = netfilter.programs ?? {}
  const here = check.on(name)
  const damagesNext = damages(next, k3s.version)
  const restart = `that ends when K3s restarts. On ${name}: systemctl restart ${unit.name}`
  if (losesMarks(running))
    return [here.blocks(`K3s uses ${wouldOpen(running)}`, damagesNext ? useLegacy(name) : restart)]
  if (running === null && losesMarks(host) && !damagesNext)
    return [here.unknown(`K3s may still use the host's ${wouldOpen(host)}`, restart)]
  return afterRestart(node)
}

/** Older saved facts lack the versions: the run reads them before its first change. */
export function iptablesFitsCilium(facts: Facts): Finding[] {
  const nodes = Object.values(facts.nodes).filter(({ netfilter }) => netfilter.programs)
  if (nodes.length === 0 || !runsKubeRouter(facts)) return []
  return orFine(
    nodes.flatMap((node) => nowAndAfterRestart(facts, node)),
    check,
    'yes',
  )
}

export const iptablesSparesCilium: Rule = {
  checks: [check],
  about: ['runs-beside-flannel'],
  step: 'rule-sets',
  reads: ['unit', 'k3s', 'netfilter', 'kube'],
  find: iptablesFitsCilium,
  reason:
    "With [an iptables before 1.8.8](../old-iptables.md), kube-router before 2.12 damages a rule of Cilium, so that the host's firewall accepts every packet.",
  remedy: 'Give K3s another iptables, or upgrade K3s.',
  restsOn: { report: 'kube-router#1370' },
  examples: [{ in: 'simulated', fires: { 'a1.netfilter.programs.running.version': '1.8.7' }, remedy: 'undo' }],
}

/** Before a rollback restarts K3s with kube-router while Cilium still runs. Reads `netfilter`. */
export const iptablesFitsRollback = (facts: Facts): Finding[] => Object.values(facts.nodes).flatMap(afterRestart)

const acceptsAll = /^-A CILIUM_(INPUT|OUTPUT) (-m comment --comment "[^"\n]*" )?-j ACCEPT$/m

const bypass = about('firewall-bypassed', "Cilium's rules do not bypass the host's firewall")

/**
 * Nodes whose firewall is off now, or will be after kube-router's next sync: Cilium writes its rules anew every 30 minutes.
 * @param level `warns` in a run, where stopping would only keep the firewall off for longer
 */
export function firewallsNotBypassed(facts: Facts, level: 'blocks' | 'warns'): Finding[] {
  const hasKubeRouter = runsKubeRouter(facts)
  return Object.values(facts.nodes).flatMap((node) => {
    const { name } = node
    const { programs, rulesets } = node.netfilter
    const rules = `${rulesets['ip-nft'] ?? ''}\n${rulesets['ip6-nft'] ?? ''}`
    if (programs === undefined || !rules.includes('\n:CILIUM_INPUT ')) return []
    const found = bypass.on(name)[level]
    const ofK3s = programs.running ?? programs.next
    if (hasKubeRouter && damages(ofK3s, runningVersion(facts, node)))
      return found(
        `the firewall of ${name} is off: with iptables ${ofK3s?.version}, kube-router makes CILIUM_INPUT and CILIUM_OUTPUT accept every packet`,
        `end the move now: finish it with migrate resume, or remove Cilium with migrate rollback. Switching the pods back to flannel is not enough. To stay in the trial: ${page}#in-a-running-trial`,
      )
    // An old program prints a whole rule like a damaged one.
    const [damaged] = (!losesMarks(programs.reader) && acceptsAll.exec(rules)) || []
    if (damaged === undefined) return []
    return found(
      `the firewall of ${name} is off: a rule of Cilium has lost its condition, which happens when an iptables before 1.8.8 restores the rule: ${damaged}`,
      `let Cilium write its rules again: kubectl -n kube-system delete pod -l k8s-app=cilium --field-selector spec.nodeName=${name}`,
    )
  })
}
