import { isFlannelTunnel } from '../../cluster/flannel/names.ts'
import type { HostNetworkRule } from '../../cluster/policies/host-network-rules.ts'
import { additionTo, ciliumNetworkPolicy, manifestOf, metadataBeside } from '../../cluster/policies/manifests.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Advice } from './diagnosis.ts'

/** The addresses from which the nodes' own processes connect to pods elsewhere: the node's, and that of flannel's tunnel. */
function addressesOf(facts: Facts, nodes: ReadonlySet<string>): string[] {
  const found = [...nodes].flatMap((name) => [
    facts.kube.nodes.find((node) => node.name === name)?.internalIp ?? '',
    ...(facts.nodes[name]?.network.links ?? [])
      .filter((link) => isFlannelTunnel(link.name))
      .flatMap((link) => link.addresses.map((address) => address.split('/')[0] ?? '')),
  ])
  return [...new Set(found)].filter((address) => address !== '' && !address.startsWith('fe80:')).sort()
}

const range = (address: string) => `${address}/${address.includes(':') ? 128 : 32}`

function ciliumPolicy({ policy, ports }: HostNetworkRule): string {
  const toPorts = ports.flatMap(({ protocol, port, endPort }) =>
    port === null ? [] : [{ port: String(port), protocol, ...(endPort === null ? {} : { endPort }) }],
  )
  return manifestOf({
    ...ciliumNetworkPolicy,
    metadata: metadataBeside(policy, 'host-network'),
    spec: {
      endpointSelector: policy.spec.podSelector,
      ingress: [
        {
          fromEntities: ['host', 'remote-node'],
          ...(toPorts.length === 0 ? {} : { toPorts: [{ ports: toPorts }] }),
        },
      ],
    },
  })
}

/** Four ways to let the hostNetwork pods in. */
export function fixesFor(facts: Facts, rule: HostNetworkRule): Advice[] {
  const { policy, ports, sources } = rule
  const policyName = `${policy.namespace}/${policy.name}`
  const addresses = addressesOf(facts, new Set(sources.flatMap(({ node }) => node ?? [])))
  const anySource = additionTo(policy, 'any-source', {
    policyTypes: ['Ingress'],
    ingress: [ports.length === 0 ? {} : { ports }],
  })
  const fromNodes = additionTo(policy, 'host-network', {
    policyTypes: ['Ingress'],
    ingress: [{ from: addresses.map((address) => ({ ipBlock: { cidr: range(address) } })), ports }],
  })
  const undo = (name: string) => `Undo: kubectl -n ${policy.namespace} delete networkpolicy ${name}`
  return [
    {
      text: `Fix 1: allow the ports of ${policyName} from any source. It works the same under every CNI. ${undo(anySource.name)}`,
      warning: 'anyone who can reach the pod network can connect to these ports',
      manifest: anySource.manifest,
    },
    {
      text: `Fix 2: allow only the addresses of these nodes${addresses.length > 1 ? ", including those of flannel's tunnel" : ''}. ${undo(fromNodes.name)}`,
      warning:
        'this fix stops working when a node is added or gets another address. Under Cilium, nodes send from other addresses, which migrate policies names',
      manifest: fromNodes.manifest,
    },
    {
      text: `Fix 3, under Cilium: allow the nodes by this policy, and keep ${policyName}. Cilium does not solve this by itself, although some reports say so: no selector matches hostNetwork pods there either.`,
      warning:
        'every process on every node can then connect to these ports. You can apply this policy only after Cilium is installed',
      manifest: ciliumPolicy(rule),
    },
    {
      text: 'Fix 4: run these pods without hostNetwork, behind a Service of type LoadBalancer. Then the selector matches. It costs one more hop.',
    },
  ]
}
