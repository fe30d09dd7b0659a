/** A run on a cluster that has Cilium already names its harms too. */

import { expect, test } from 'vitest'
import { isBlocking } from '../../src/engine/model.ts'
import { plan } from '../../src/engine/planner.ts'
import { runbookOf } from '../../src/run/chosen-runbook.ts'
import { cluster } from '../cluster/firewall/cluster.ts'
import { onCilium, wanting } from '../support/hosts.ts'

const meta = { id: 'p', createdAt: '2026-11-21T10:00:00Z', toolVersion: '0', cluster: 'lab', inventoryDigest: 'd' }

const blockers = (runbook: string, { inventory, facts }, options = {}) =>
  plan(runbookOf(runbook, inventory), options, facts, meta).findings.filter(isBlocking)
const namesIn = (findings) => findings.flatMap(({ accept = [] }) => accept)

/** With the Service shop/web, which has a NodePort. */
function serving(values: object = {}) {
  const facts = structuredClone(onCilium(values))
  facts.kube.services.push(cluster().kube.services.at(-1))
  for (const pod of facts.kube.pods) if (pod.namespace === 'shop') pod.labels = { app: 'web' }
  return facts
}

test('a Service that cannot be kept through a restart of K3s blocks without a values file too', () => {
  const facts = serving()
  facts.writes = [{ purpose: 'service', object: 'Service shop/web', refusal: 'denied' }]
  for (const pod of facts.kube.pods) pod.probed = true
  const found = blockers('your-cilium', wanting(null, facts, { kubeProxyReplacement: true }))
  expect(namesIn(found)).toContain('service-interrupted:shop/web')
})
