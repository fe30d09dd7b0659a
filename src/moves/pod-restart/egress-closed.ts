import { isIPv4 } from 'node:net'
import { isDeepStrictEqual } from 'node:util'
import { FailedError } from '../../base/errors.ts'
import { closedSources, closedText, closingInput } from '../../changes/cleanup/egress-chain.ts'
import { owners } from '../../changes/cleanup/owners.ts'
import { changeRules, purge, purgeOf } from '../../changes/cleanup/purge.ts'
import type { RulesetName } from '../../cluster/netfilter/facts.ts'
import { parse } from '../../cluster/netfilter/ruleset.ts'
import { policyVerdict } from '../../cluster/policies/verdict.ts'
import type { Operation } from '../../engine/model.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import { type Facts, type NodeFacts, withNode } from '../../model/facts/facts.ts'
import type { World } from '../../model/steps/world.ts'

interface CloseChange {
  ruleset: RulesetName
  /** Addresses of pods on flannel whose egress is restricted. */
  sources: string[]
  podCidr: string
  input: string
}

const rulesetOf = (node: NodeFacts, name: RulesetName) =>
  parse(node.netfilter.rulesets[name] ?? '', `${node.name}: ${name}`)

/** The rule set that kube-router uses: the new rules complete its rules. */
function rulesetNameOf(node: NodeFacts): RulesetName {
  const legacy = purgeOf(node, 'kube-router')?.rulesets['ip-legacy'] !== undefined
  return legacy || node.netfilter.defaultBackend === 'legacy' ? 'ip-legacy' : 'ip-nft'
}

/** Addresses of the node's pods on flannel that kube-router would not let connect to the range. */
function sourcesOn({ kube }: Facts, target: string, podCidr: string): string[] {
  const [address = ''] = podCidr.split('/')
  const flow = { to: { kind: 'address', address }, port: 1, protocol: 'TCP' } as const
  return kube.pods
    .filter((pod) => pod.node === target && !pod.hostNetwork && !isInCidr(pod.ip, podCidr))
    .filter((pod) => policyVerdict(kube, { from: { kind: 'pod', pod }, ...flow }).allowed !== true)
    .flatMap(({ ip }) => (ip !== null && isIPv4(ip) ? [ip] : []))
    .sort()
}

/**
 * Keeps pods with restricted egress from connecting to pods that have moved. kube-router's frozen rules would refuse this,
 * but CILIUM_FORWARD comes before them and accepts everything to Cilium's own link (seen with Cilium 1.13.9).
 */
export const egressFromFlannelClosed: Operation<Facts, World, { podCidr: string }, CloseChange> = {
  name: 'egress.closed',
  reads: ['kube', 'netfilter'],
  diff(facts, target, { podCidr }) {
    const node = facts.nodes[target]
    if (!node) return null
    const ruleset = rulesetNameOf(node)
    const present = rulesetOf(node, ruleset)
    const sources = sourcesOn(facts, target, podCidr)
    if (isDeepStrictEqual(closedSources(present).sort(), sources)) return null
    return { ruleset, sources, podCidr, input: closingInput(present, sources, podCidr) }
  },
  predict: (facts, target, { ruleset, sources, podCidr }) =>
    withNode(facts, target, (node) => {
      const text = closedText(node.netfilter.rulesets[ruleset] ?? '', sources, podCidr)
      const netfilter = { ...node.netfilter, rulesets: { ...node.netfilter.rulesets, [ruleset]: text } }
      return { netfilter }
    }),
  // Pods can change until the step runs.
  fingerprint: () => null,
  render: ({ ruleset, sources, input }) => ({
    summary: `drop new connections from pods whose egress a policy restricts (${sources.length}) to pods that are on Cilium`,
    diffs: [{ subject: `${ruleset}: input of iptables-restore --noflush`, before: null, after: input }],
  }),
  apply: (world, target, { ruleset, input }) => changeRules(world.nodes.get(target), 'iptables-add', ruleset, input),
  async verify(world, target, { ruleset, sources }) {
    const node = (await world.look(['netfilter'], [target])).nodes[target]
    if (!node || !isDeepStrictEqual(closedSources(rulesetOf(node, ruleset)).sort(), sources))
      throw new FailedError(`${target} does not have the rules for restricted egress`, { host: target })
  },
  undo: {
    how: 'remove these rules',
    async run(world, target, _change, task) {
      await purge(world, target, owners['cni-migrate'], task)
    },
  },
}
