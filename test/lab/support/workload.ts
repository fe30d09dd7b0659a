import { waitUntil } from '../../../src/lab/host.ts'
import type { Lab } from '../../../src/lab/lab.ts'
import { applyAndDelete, onNode, serverOf } from './lab-access.ts'

/** The CronJob's pods would come and go between two looks at the cluster. That it is suspended and resumed shows all the same. */
export async function quietCronJob(lab: Lab): Promise<void> {
  const kubectl = 'k3s kubectl -n data'
  const farthestMonth = ((new Date().getMonth() + 6) % 12) + 1
  const yearly = JSON.stringify({ spec: { schedule: `0 0 1 ${farthestMonth} *` } })
  await onNode(
    lab,
    serverOf(lab),
    `${kubectl} patch cronjob report --type merge -p '${yearly}' && ${kubectl} delete jobs --all`,
  )
}

const unusedService = {
  apiVersion: 'v1',
  kind: 'Service',
  metadata: { name: 'nudge', namespace: 'default' },
  spec: { ports: [{ port: 80 }] },
}

/**
 * Waits until no node refuses a Service. On a real K3s, kube-router can have written back a refusal that kube-proxy had deleted.
 * kube-proxy deletes it again when a Service changes.
 */
export async function servicesServed(lab: Lab): Promise<void> {
  const count = 'iptables-save -t filter | grep -c "has no endpoints"; :'
  await waitUntil({ waitingFor: () => 'every Service to be served', timeoutMs: 120_000, everyMs: 1_000 }, async () => {
    const refused = await Promise.all(lab.nodes.map(({ name }) => onNode(lab, name, count)))
    if (refused.every((text) => Number(text) === 0)) return true
    await applyAndDelete(lab, unusedService)
    return undefined
  })
}
