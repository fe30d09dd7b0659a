import type { RuleFinder } from '../../cluster/netfilter/removal.ts'
import type { NodeFacts } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { ownedRules, sumOf } from './cni-traces.ts'
import { diagnosed, isStoppedThere, notFound, point, type Rule } from './diagnosis.ts'
import { expectedPairs, tally } from './watched-pairs.ts'

/** Chains of kube-proxy, kubelet, kube-router, flannel, portmap, Cilium and Calico. */
const chainName = /^(KUBE-|FLANNEL-|CNI-|CILIUM_|cali-)/

const kubernetes: RuleFinder = (ruleset) =>
  ruleset.map((table) => ({
    table: table.name,
    chains: table.chains.map(({ name }) => name).filter((name) => chainName.test(name)),
    rules: [],
  }))

/** The number of rules in each backend. The kubelet's canaries are chains without rules and do not count. */
function countRules(node: NodeFacts) {
  const owned = ownedRules(node, kubernetes)
  const of = (backend: string) => owned.filter(({ ruleset }) => ruleset.endsWith(`-${backend}`))
  const [nft, legacy] = [sumOf(of('nft')), sumOf(of('legacy'))]
  // The backend that has fewer rules is likely the stale one.
  const stale = legacy <= nft ? 'legacy' : 'nft'
  const chains = new Set(of(stale).flatMap((one) => one.chains))
  return { node: node.name, nft, legacy, fewer: `${stale} has ${firstFew([...chains])}` }
}

export const twoBackends: Rule = {
  id: 'two-backends',
  move: 'unknown',
  explains: isStoppedThere,
  judge(evidence) {
    const found = Object.values(evidence.facts.nodes)
      .map(countRules)
      .filter(({ nft, legacy }) => nft > 0 && legacy > 0)
    const [first] = found
    if (first === undefined) return notFound
    const writers = found.flatMap(({ node }) => evidence.signals[node]?.iptables ?? [])
    const used = new Set(writers.flatMap(({ backend }) => backend ?? []))
    const { tried, failed } = tally(expectedPairs(evidence))
    return diagnosed({
      title: 'Kubernetes rules are in both iptables backends, nft and legacy',
      what: 'Every packet must pass both rule sets. What one allows, the other may still refuse. Either one set is left over from earlier, or two programs use different backends. Each iptables program shows only one of the two rule sets, nft or legacy.',
      where: found.map(({ node, fewer }) => `node ${node}: ${fewer}`),
      figures: [
        { what: `nft rules on ${first.node}`, value: first.nft, unit: 'rules' },
        { what: `legacy rules on ${first.node}`, value: first.legacy, unit: 'rules' },
        { what: 'nodes with both', value: found.length, unit: 'count' },
      ],
      points: [
        point(
          'both backends have rules of Kubernetes or a CNI',
          true,
          found.map(({ node, nft, legacy }) => `${node}: ${nft} nft, ${legacy} legacy`).join('; '),
        ),
        point(
          'programs on these nodes use different backends',
          used.size === 0 ? undefined : used.size > 1,
          writers.map(({ where, version, backend }) => `${where} ${version} ${backend ?? ''}`.trim()).join('; ') ||
            'not read',
        ),
        point('connections fail that policies allow', tried === 0 ? undefined : failed > 0, `${failed} of ${tried}`),
      ],
      disproof: 'on every node, one of the two sets has no chain of Kubernetes',
      advice: [
        {
          text: 'Read both sets before you decide anything:',
          command: 'iptables-legacy-save; iptables-nft-save',
        },
        {
          text: 'Let all programs use one backend: prefer-bundled-bin in the configuration of K3s, update-alternatives on the host. Restart these programs, and then remove the rules from the other set.',
          warning: 'if you remove the set that is in use, Services and pods lose their connections',
        },
      ],
      source: 'K3s known issues (iptables); kube-proxy and CNI rule conflicts (field guide)',
    })
  },
}
