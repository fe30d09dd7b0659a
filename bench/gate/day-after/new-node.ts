/** The lab's last node, which has never run K3s, joins the finished cluster. Its interface has another name. */
import { applyWorkload, startCluster, waitForKubeRouter } from '../../../src/lab/cluster.ts'
import { waitUntil } from '../../../src/lab/host.ts'
import type { Lab } from '../../../src/lab/lab.ts'
import { deployment, tcp } from '../../../src/lab/scenarios/manifests.ts'
import type { Scenario } from '../../../src/lab/scenarios/scenario.ts'
import { kubectl } from '../../../test/lab/support/default-k3s/ways.ts'
import { onNode } from '../../../test/lab/support/lab-access.ts'
import { ask } from '../../in-place/api.ts'
import { applyAndWait, latecomer, ports, sidesOf, space, web } from '../../in-place/workload.ts'

const newName = 'ens18'

const joinerOf = ({ nodes }: Lab): string => nodes.at(-1)?.name ?? ''
export const withoutJoiner = (lab: Lab): Lab => ({ ...lab, nodes: lab.nodes.slice(0, -1) })

/** The lab makes an `eth0` at each boot. This does what udev does on a real host. */
const renaming = `[Unit]
Before=k3s-agent.service

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh -ec 'route=$$(ip route show default | cut -d" " -f1-3); ip link set eth0 down; ip link set eth0 name ${newName} up; ip route add $$route'

[Install]
RequiredBy=k3s-agent.service
`

/** For a lab whose K3s is not started yet. */
export async function startWithoutJoiner(whole: Lab, scenario: Scenario): Promise<void> {
  const { name, nodes } = withoutJoiner(whole)
  const cluster = {
    lab: name,
    nodes,
    fromArchives: true,
    running: ['servicelb'] as const,
    patience: 1,
    say: console.log,
  }
  await startCluster(cluster)
  await applyWorkload(cluster, scenario)
  await waitForKubeRouter(cluster)
}

/** Starts K3s as its install script does, and nothing else. Resolves when the node is Ready. */
export async function joinCluster(whole: Lab): Promise<void> {
  const joiner = joinerOf(whole)
  await onNode(
    whole,
    joiner,
    `set -e
    cat >/etc/systemd/system/uplink-name.service <<'END'\n${renaming}END
    systemctl daemon-reload
    systemctl enable --now uplink-name
    systemctl enable --now --no-block k3s-agent`,
  )
  const path = `/api/v1/nodes/${joiner}`
  await waitUntil({ waitingFor: () => path, timeoutMs: 180_000, everyMs: 500 }, () => ask(whole, 'GET', path))
  await kubectl(whole, `wait --for=condition=Ready node/${joiner} --timeout=300s`)
}

export async function uplinkProblems(whole: Lab): Promise<string[]> {
  const route = await onNode(whole, joinerOf(whole), 'ip route show default')
  return route.includes(` dev ${newName}`) ? [] : [`the new node's default route is not on ${newName}: ${route}`]
}

/** All nodes, in an order that keeps the probe's clients and servers where they are. */
export function withJoiner(whole: Lab): Lab {
  const { here } = sidesOf(withoutJoiner(whole))
  return { ...whole, nodes: [...whole.nodes.filter((node) => node !== here), here] }
}

export function addLatecomer(whole: Lab): Promise<void> {
  const containers = web({ ...tcp(ports.echo, 'echo'), hostPort: ports.host })
  return applyAndWait(whole, [
    deployment({ namespace: space, name: latecomer }, containers, { nodes: [joinerOf(whole)] }),
  ])
}
