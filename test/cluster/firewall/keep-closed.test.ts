/** The policies under "Keep it closed" in docs/firewalls.md, on the cluster of examples/home. */
import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { isBlocking } from '../../../src/engine/model.ts'
import { homePlan } from '../../support/home-plan.ts'

const [, section] = readFileSync('docs/firewalls.md', 'utf8').split(/^## (?:Keep it closed|Accept that it opens)$/m)
const [onlyPods, withLan] = [...section.matchAll(/```yaml\n(.*?)```/gs)]
  .map(([, text]) => parse(text))
  .map(({ metadata, spec }) => ({ ...metadata, spec: policySpecSchema.parse(spec) }))

/** Every node's firewall opens the NodePort of shop/web only to the LAN. */
async function blockers(policies: object[], localOnly: boolean) {
  const spoil = ({ kube, nodes }) => {
    const sample = kube.pods.find(({ labels }) => labels.app === 'extension')
    kube.namespaces.push({ name: 'shop', labels: {} })
    kube.pods.push({ ...sample, namespace: 'shop', name: 'web', uid: 'web', labels: { app: 'web' } })
    const ports = [{ protocol: 'TCP', port: 80, nodePort: 30_080, targetPort: 80 }]
    const service = { type: 'NodePort', clusterIp: '10.43.9.9', selector: { app: 'web' }, ports, localOnly }
    kube.services.push({ namespace: 'shop', name: 'web', ...service })
    const rule = '-A PREROUTING ! -s 192.168.77.0/24 -p tcp -m tcp --dport 30080 -j DROP'
    for (const { netfilter } of Object.values(nodes))
      netfilter.rulesets['ip-nft'] += `*raw\n:PREROUTING ACCEPT [0:0]\n${rule}\nCOMMIT\n`
  }
  const { findings } = await homePlan({ kubeProxyReplacement: true }, policies, { spoil })
  return findings.filter(isBlocking)
}

test('the finding has every part of the remedy', async () => {
  expect(await blockers([], false)).toMatchObject([
    { id: 'firewall-kept', fix: expect.stringMatching(/externalTrafficPolicy: Local.*except/) },
  ])
})

test.each([
  ['only pods', onlyPods, false],
  ['the LAN too', withLan, true],
])('the policy that admits %s leads to no blocker', async (_, policy, isLocal) => {
  expect(await blockers([policy], isLocal)).toEqual([])
})
