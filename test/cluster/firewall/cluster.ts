import { firewallKept } from '../../../src/cluster/firewall/checks.ts'
import { keepInventory } from '../../support/kept-facts.ts'
import { runningOn } from '../../support/on-network.ts'

/** With the NodePort 30080. s1 is 192.168.77.11 and fd77::11. */
export function cluster(backend = 'vxlan') {
  const facts = runningOn(backend, { dualStack: true })
  facts.nodes.s1.network.links[0].addresses = ['192.168.77.11/24', 'fd77::11/64']
  for (const pod of facts.kube.pods) pod.labels = { app: 'web' }
  facts.kube.services.push({
    namespace: 'shop',
    name: 'web',
    type: 'NodePort',
    clusterIp: '10.43.0.80',
    selector: { app: 'web' },
    ports: [{ protocol: 'TCP', port: 80, nodePort: 30080, targetPort: 8080 }],
  })
  return facts
}

export const moved = { tunnelPort: 8473 }
export const withoutKubeProxy = { ...moved, kubeProxyReplacement: true }
export const hostRouting = { ...withoutKubeProxy, bpf: { masquerade: true } }

export const told = (facts, values, accept: string[] = []) =>
  firewallKept(facts, { ...keepInventory, accept }, 'flannel', values).filter(({ level }) => level !== 'fine')

/** The names that the blockers offer for acceptance. */
export const namesIn = (findings) =>
  findings.flatMap(({ level, fix }) => (level === 'blocks' ? (fix.match(/\w+ -> open:[^"]+/g) ?? []) : []))

export function withRules(facts, table: string, ...rules: string[]) {
  const chains = [...new Set(rules.map((rule) => `:${rule.split(' ')[1]} ACCEPT [0:0]`))]
  facts.nodes.s1.netfilter.rulesets['ip-nft'] = [
    `*${table}`,
    ...chains,
    ':KUBE-FORWARD - [0:0]',
    ...rules,
    'COMMIT\n',
  ].join('\n')
  return facts
}

export const closedNodePort = '-A PREROUTING -i eth0 -p tcp -m tcp --dport 30080 -j DROP'
