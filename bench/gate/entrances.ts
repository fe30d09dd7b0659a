/**
 * Connections through every node to a pod of another node, which open on flannel and must last until after the commit.
 * They keep the address of flannel's interface, and a policy's ipBlock covers that address.
 */
import { waitUntil } from '../../src/lab/host.ts'
import type { Lab } from '../../src/lab/lab.ts'
import { ipv6Of } from '../../src/lab/layout.ts'
import { deployment, namespace, policy, service, tcpPort } from '../../src/lab/scenarios/manifests.ts'
import { listPods } from '../in-place/api.ts'
import type { Path } from '../in-place/paths.ts'
import { namespaceOfNode, namespaceOfPod } from '../in-place/places.ts'
import { startProbe } from '../in-place/probe.ts'
import { applyAndWait, inBothFamilies, pause, sidesOf } from '../in-place/workload.ts'
import type { Judged } from './report.ts'

const space = 'entrances'
/** The probe answers for the pods. */
const probePorts = { echo: 7730, bound: 7731, group: 7732 }
const nodePorts = { here: 30_773, there: 30_774 }
const sides = ['here', 'there'] as const

/** The most usual ipBlock: HTTPS to all of the internet, and not to the cluster's ranges. */
const usualPolicy = policy(space, 'to-the-internet', {
  podSelector: {},
  policyTypes: ['Egress'],
  egress: [
    {
      to: [{ ipBlock: { cidr: '0.0.0.0/0', except: ['10.0.0.0/8', '192.168.0.0/16'] } }],
      ports: [tcpPort(443)],
    },
  ],
})

export function addEntrances(lab: Lab): Promise<void> {
  const objects = sides.flatMap((name) => [
    deployment({ namespace: space, name }, [pause], { nodes: [sidesOf(lab)[name].name] }),
    inBothFamilies(
      service({ namespace: space, name }, [{ port: 80, targetPort: probePorts.echo, nodePort: nodePorts[name] }]),
    ),
  ])
  return applyAndWait(lab, [namespace(space), usualPolicy, ...objects])
}

export interface Entrances extends AsyncDisposable {
  /** Whether each connection answers now. None is ever opened again. */
  judge(): Promise<Judged>
}

export async function holdEntrances(lab: Lab): Promise<Entrances> {
  const pods = ((await listPods(lab))?.items ?? []).filter((pod) => pod.namespace === space)
  const held = (name: string, from: string, address: string, port: number): [string, Path] => [
    name,
    { kind: 'held', name, from, address, port },
  ]
  const paths = lab.nodes.flatMap(({ name, address }) => {
    const side = name === sidesOf(lab).there.name ? 'here' : 'there'
    return [
      ...(lab.isDualStack ? [address, ipv6Of(address)] : [address]).map((one) =>
        held(`from outside through ${one}`, 'outside', one, nodePorts[side]),
      ),
      held(`from ${name}`, name, pods.find(({ app }) => app === side)?.address ?? '', probePorts.echo),
    ]
  })
  const places = [
    ['outside', `/run/netns/${lab.operatorNamespace}`],
    ...lab.nodes.map(({ name }) => [name, namespaceOfNode(lab.name, name)]),
    ...pods.map((pod) => [pod.name, namespaceOfPod(lab.name, pod)]),
  ]
  const probe = startProbe(probePorts)
  probe.want(Object.fromEntries(places), Object.fromEntries(paths))

  async function judge(): Promise<Judged> {
    const sinceMs = Date.now()
    const answers = (id: string) =>
      probe.recorded.attempts.get(id)?.some(({ startMs, answerMs }) => startMs >= sinceMs && answerMs !== null)
    const silent = () => paths.flatMap(([id]) => (answers(id) ? [] : id))
    const waitingFor = () => `an answer on these connections to a pod of another node: ${silent().join('; ')}`
    await waitUntil({ waitingFor, timeoutMs: 15_000, everyMs: 500 }, () => {
      probe.check()
      return silent().length === 0 || undefined
    })
    return { problems: [], figures: { heldSinceFlannel: paths.length } }
  }
  try {
    await judge()
  } catch (error) {
    await probe.stop()
    throw error
  }
  return { judge, [Symbol.asyncDispose]: probe.stop }
}
