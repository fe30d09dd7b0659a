import type { NodeFacts } from '../../model/facts/facts.ts'
import type { HostChoice } from '../hosts/choice.ts'
import { type HostKind, hostKinds } from '../hosts/kinds.ts'
import { ipv6Of } from '../layout.ts'
import { labRange } from './addresses.ts'

/** By the ID in /etc/os-release. */
const systems: Record<HostKind, readonly string[]> = {
  'ubuntu-like': ['ubuntu'],
  'rhel-like': ['rhel', 'centos', 'rocky', 'almalinux', 'ol', 'fedora'],
}

type Originals = ReadonlyMap<string, NodeFacts>

/** The kind of each node of the copy: as asked for, or else as its original. */
export function hostsLike(originals: Originals, asked: HostChoice = new Map()): HostChoice {
  const kindOf = ({ host }: NodeFacts) =>
    (Object.keys(systems) as HostKind[]).find((kind) => systems[kind].includes(host.os.id)) ?? 'plain'
  const own = [...originals].map(([node, original]) => [node, asked.get('all') ?? kindOf(original)] as const)
  return new Map([...own, ...asked])
}

/**
 * The nodes of the copy whose firewall is on, with the sources that it trusts. ufw is not among them, because its rules are
 * copied as those of iptables.
 * @param ranges of the cluster's pods and Services
 */
export function firewallsLike(
  originals: Originals,
  kinds: ReadonlyMap<string, HostKind>,
  ranges: readonly string[],
): Map<string, readonly string[]> {
  const trustedBy = ({ firewall }: NodeFacts) =>
    (firewall?.firewalld ?? []).flatMap(({ target, sources }) => (target === 'ACCEPT' ? sources : []))
  const always = [labRange, `${ipv6Of('0')}/64`, ...ranges]
  const running = [...originals].filter(
    ([node, { firewall }]) => firewall?.firewalld && kinds.get(node) === 'rhel-like',
  )
  return new Map(running.map(([node, original]) => [node, [...always, ...trustedBy(original)]]))
}

/** In what the copy's hosts are not the cluster's, one sentence each. */
export function hostDifferences(
  originals: Originals,
  kinds: ReadonlyMap<string, HostKind>,
  vms: ReadonlyMap<string, unknown>,
): string[] {
  const sentences = [...originals].flatMap(([node, { name, host, firewall }]) => {
    const kind = kinds.get(node)
    const system = `${host.os.id || 'an unknown system'} ${host.os.version}`.trim()
    const copy = kind === undefined ? 'plain Debian 12' : `Debian 12 with ${hostKinds[kind].habits}`
    const firewalld =
      kind === 'rhel-like'
        ? "firewalld's zones are not copied: the copy's firewalld trusts all nodes and pods"
        : 'the cluster runs firewalld, and the copy does not'
    const said = [
      ...(system === 'debian 12' && kind === undefined ? [] : [`the cluster runs ${system}, the copy ${copy}`]),
      ...(kind === undefined ? [] : [securityOf(kind, vms.has(node))]),
      ...(firewall?.firewalld ? [firewalld] : []),
    ]
    return said.map((sentence) => ({ sentence, name }))
  })
  return [...Map.groupBy(sentences, ({ sentence }) => sentence)].map(
    ([sentence, nodes]) => `${nodes.map(({ name }) => name).join(', ')}: ${sentence}`,
  )
}

function securityOf(kind: HostKind, isVm: boolean): string {
  const { name } = hostKinds[kind].security
  return isVm
    ? `the copy's ${name} enforces Debian's policy, not yours`
    : `the copy has no ${name}. To try it: --vm NODE`
}
