import { readFileSync } from 'node:fs'
import { applyWorkload } from '../../../../src/lab/cluster.ts'
import { waitUntil } from '../../../../src/lab/host.ts'
import type { Lab } from '../../../../src/lab/lab.ts'
import { deployment, namespace, server, service, tcp } from '../../../../src/lab/scenarios/manifests.ts'
import type { Scenario } from '../../../../src/lab/scenarios/scenario.ts'
import { addressPool, advertisement, metalLbNamespace } from '../../../support/metallb-objects.ts'
import { ciliumByHand } from '../cilium-by-hand.ts'
import { kubectl } from '../default-k3s/ways.ts'
import { onNode, serverOf } from '../lab-access.ts'

const shop = { namespace: 'web', name: 'shop' }

export const withoutNetwork: Scenario = {
  summary: 'a K3s without flannel, kube-router and kube-proxy',
  minNodes: 2,
  k3sFlags(node) {
    const config = [
      ['flannel-backend', 'none'],
      ['disable-network-policy', true],
      ['disable-kube-proxy', true],
    ] as const
    return { execStart: [], config: node === 's1' ? config : [], dropIns: {} }
  },
  workload: (_nodes, { server: { image } }) => {
    const command = ['sh', '-c', 'mkdir -p /www; echo shop > /www/index.html; exec httpd -f -p 8080 -h /www']
    return { pods: 1, objects: [namespace('web'), deployment(shop, [server('shop', { image, command }, [tcp(8080)])])] }
  },
}

/** Starts the K3s of a lab that has `withoutNetwork`. Its nodes are not ready before Cilium runs. */
export async function startWithCilium(lab: Lab, values: object): Promise<void> {
  await onNode(lab, 's1', 'systemctl start --no-block k3s')
  await onNode(lab, 'a1', 'systemctl start --no-block k3s-agent')
  await applyOnceTaken(lab, JSON.stringify(ciliumByHand(lab, values)), ['create'])
  // kubectl fails at once if more than one of them is missing.
  for (const { name } of lab.nodes) await kubectl(lab, `wait --for=create node/${name} --timeout=600s`)
  await kubectl(lab, 'wait --for=condition=Ready nodes --all --timeout=900s')
  await applyWorkload(
    { lab: lab.name, nodes: lab.nodes, fromArchives: true, running: [], patience: 1, say: console.log },
    withoutNetwork,
  )
}

const sharing = { 'metallb.io/allow-shared-ip': 'mail', 'metallb.io/loadBalancerIPs': '192.168.77.203' }

/** `plain` has not the first address of its pool, which is the one that Cilium would choose. */
export const doors = [
  {
    name: 'plain',
    address: '192.168.77.245',
    port: 80,
    annotations: { 'metallb.io/loadBalancerIPs': '192.168.77.245' },
  },
  { name: 'shared-a', address: '192.168.77.203', port: 81, annotations: sharing },
  { name: 'shared-b', address: '192.168.77.203', port: 82, annotations: sharing },
]

export const addressesOf = async (lab: Lab): Promise<string[]> =>
  (await kubectl(lab, "-n web get services -o 'jsonpath={.items[*].status.loadBalancer.ingress[*].ip}'"))
    .trim()
    .split(' ')

/** Tries until the API takes it: K3s and MetalLB's webhook answer some time after their start. */
export async function applyOnceTaken(lab: Lab, stdin: string, verb = ['apply']): Promise<void> {
  let refusal = ''
  await waitUntil({ waitingFor: () => refusal, timeoutMs: 300_000, everyMs: 2_000 }, async () => {
    const { code, stderr } = await lab.exec(serverOf(lab), ['k3s', 'kubectl', ...verb, '-f', '-'], { stdin })
    refusal = stderr
    return code === 0 ? true : undefined
  })
}

/** MetalLB with two pools, one of them only on request, and three Services at two addresses. */
export async function installMetalLb(lab: Lab, manifest: string): Promise<void> {
  await applyOnceTaken(lab, readFileSync(manifest, 'utf8'))
  await kubectl(lab, `-n ${metalLbNamespace} rollout status daemonset speaker --timeout=300s`)
  const services = doors.map(({ name, port, annotations }) => {
    const made = service(shop, [{ port, targetPort: 8080 }])
    return { ...made, metadata: { ...shop, name, annotations }, spec: { ...made.spec, type: 'LoadBalancer' } }
  })
  const nodeSelectors = [{ matchLabels: { 'kubernetes.io/os': 'linux' } }]
  const announcing = advertisement('all', { nodeSelectors, interfaces: ['eth0'] })
  const pools = [
    addressPool('lan', '192.168.77.240-192.168.77.250', { serviceAllocation: { namespaces: ['web'] } }),
    addressPool('reserved', '192.168.77.200/29', { autoAssign: false }),
  ]
  await applyOnceTaken(
    lab,
    JSON.stringify({ apiVersion: 'v1', kind: 'List', items: [...pools, announcing, ...services] }),
  )
  await kubectl(lab, "-n web wait services --all --for='jsonpath={.status.loadBalancer.ingress}' --timeout=120s")
  await kubectl(lab, '-n web annotate service plain metallb.io/loadBalancerIPs-')
}
