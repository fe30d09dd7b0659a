/** Does to the cluster what a scenario says, and to the operator's folder what its owner then would. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parse, stringify } from 'yaml'
import { decisionName } from '../../src/cluster/cilium/labels.ts'
import { waitUntil } from '../../src/lab/host.ts'
import { type Lab, power } from '../../src/lab/lab.ts'
import { joinerKey } from '../../src/moves/in-place/joiner-taint.ts'
import type { Operator } from '../../test/lab/support/default-k3s/operator.ts'
import { onNode } from '../../test/lab/support/lab-access.ts'
import { ask } from '../in-place/api.ts'
import { sidesOf } from '../in-place/workload.ts'
import type { Kind, Strike } from './scenario.ts'

export type LabNode = Lab['nodes'][number]

/** The lab's last node joins later. */
export const joinerOf = ({ nodes }: Lab): string => nodes.at(-1)?.name ?? ''
export const withoutJoiner = (lab: Lab): Lab => ({ ...lab, nodes: lab.nodes.slice(0, -1) })
export const unitOf = ({ role }: LabNode): string => (role === 'server' ? 'k3s' : 'k3s-agent')

/** The run may be restarting the server or the node just then. */
export const soonOn = (lab: Lab, node: string, script: string): Promise<unknown> =>
  waitUntil({ waitingFor: () => `${node} to do: ${script}`, timeoutMs: 180_000, everyMs: 2_000 }, async () =>
    (await lab.exec(node, ['sh', '-s'], { stdin: script })).code === 0 ? true : undefined,
  )

/** On the first server that can. So with several servers, deployments go on while one restarts. */
export const soonOnAServer = (lab: Lab, script: string): Promise<unknown> =>
  waitUntil({ waitingFor: () => `a server to do: ${script}`, timeoutMs: 180_000, everyMs: 2_000 }, async () => {
    for (const { name, role } of lab.nodes)
      if (role === 'server' && (await lab.exec(name, ['sh', '-s'], { stdin: script })).code === 0) return true
    return undefined
  })

export const apiHas = (lab: Lab, path: string): Promise<{ text: string }> =>
  waitUntil({ waitingFor: () => path, timeoutMs: 180_000, everyMs: 500 }, () => ask(lab, 'GET', path))

/** The lab starts every node. This one waits outside the cluster, as a machine that has never run flannel. */
export async function keepJoinerOut(lab: Lab): Promise<void> {
  const joiner = joinerOf(lab)
  await onNode(lab, joiner, 'systemctl stop k3s-agent; rm /run/flannel/subnet.env')
  await onNode(lab, 's1', `k3s kubectl delete node ${joiner}`)
}

/** While the cluster's decision is Cilium, a node that joins must get the taint, and an Event with the command to type. */
function untilTainted(lab: Lab, node: string): Promise<unknown> {
  const textOf = async (path: string) => (await apiHas(lab, path)).text
  const waitingFor = () => `the taint ${joinerKey} on ${node}, and its Event`
  return waitUntil({ waitingFor, timeoutMs: 120_000, everyMs: 500 }, async () => {
    const decision = await textOf(
      `/api/v1/namespaces/kube-system/configmaps?fieldSelector=metadata.name=${decisionName}`,
    )
    if (!/"network": ?"cilium"/.test(decision)) return true
    const { spec } = JSON.parse(await textOf(`/api/v1/nodes/${node}`))
    const events = await textOf(`/api/v1/events?fieldSelector=reason=JoinedDuringMove,involvedObject.name=${node}`)
    if (!JSON.stringify(spec).includes(joinerKey) || !events.includes('migrate resume')) return undefined
    console.log(`${node} has the taint, and its Event`)
    return true
  })
}

const strikes: Record<Kind, (lab: Lab, node: LabNode, operator: Operator) => Promise<unknown>> = {
  async 'a node joins'(lab) {
    const joiner = joinerOf(lab)
    await onNode(lab, joiner, 'systemctl start --no-block k3s-agent')
    await apiHas(lab, `/api/v1/nodes/${joiner}`)
    await untilTainted(lab, joiner)
  },
  async 'that node is deleted'(lab) {
    const joiner = joinerOf(lab)
    await power(lab.name, joiner, 'off')
    await soonOn(lab, 's1', `k3s kubectl delete node ${joiner} --ignore-not-found`)
  },
  async 'K3s restarts'(lab, node) {
    // The run's own restart would cancel this one's job.
    await onNode(lab, node.name, `systemctl restart ${unitOf(node)} || :`)
    await soonOn(lab, node.name, `systemctl is-active ${unitOf(node)}`)
  },
  'an agent is killed': (lab, node) =>
    soonOn(lab, node.name, `id=$(k3s crictl ps -q --name '^cilium-agent$') && k3s crictl stop --timeout 0 "$id"`),
  // Not `filter` and `nat`: without them a cluster has no policies and no host ports, also without any move.
  'a firewall reloads': (lab, node) =>
    onNode(lab, node.name, `printf '*mangle\\nCOMMIT\\n*raw\\nCOMMIT\\n' | iptables-restore --wait`),
  async 'the folder is lost'(_lab, _node, operator) {
    await operator.kill()
    for (const file of ['.migrate', 'inventory.yaml']) rmSync(join(operator.home, file), { recursive: true })
  },
}

export const strike = (lab: Lab, operator: Operator, { kind, side }: Strike): Promise<unknown> =>
  strikes[kind](lab, sidesOf(withoutJoiner(lab))[side], operator)

/** What the manual says to do before `resume`. @param nodes those that the cluster has now */
export async function repairInventory(lab: Lab, operator: Operator, nodes: Lab['nodes']): Promise<void> {
  await apiHas(lab, '/readyz')
  if (!operator.hasInventory()) return await operator.init({ podCidr: 'keep' })
  const file = join(operator.home, 'inventory.yaml')
  const inventory: { nodes: { name: string }[] } = parse(readFileSync(file, 'utf8'))
  const entries = nodes.map(
    ({ name, role, address }) => inventory.nodes.find((one) => one.name === name) ?? { name, role, address },
  )
  writeFileSync(file, stringify({ ...inventory, nodes: entries }))
}
