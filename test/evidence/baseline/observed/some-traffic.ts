/** What the nodes of the made-up cluster may have heard, taken through all that follows from it. */
import type { Evidence } from '../../../../src/evidence/baseline/evidence.ts'
import type { SeenOpening } from '../../../../src/evidence/baseline/observed/listen.ts'
import { ownConnections } from '../../../../src/evidence/baseline/observed/own-connections.ts'
import { lifeOf, type PodLife } from '../../../../src/evidence/baseline/observed/pod-lives.ts'
import { fromMs, healthy, nodeOf, pod } from '../../diagnosis/support/evidence.ts'

export const at = {
  cli: '10.42.0.2',
  web: '10.42.1.2',
  stranger: '10.42.0.3',
  service: '10.43.0.9',
  tunnel: '10.42.0.0',
}
export const nodes = ['s1', 's2', 's3', 'a1']

/** shop/cli on s1 may call shop/web on s2, which has a Service. */
export function shop(): Evidence {
  const evidence = healthy()
  const { kube } = evidence.facts
  for (const [index, ip] of [at.cli, at.web, at.stranger, '10.42.1.3', '10.42.2.2'].entries()) kube.pods[index].ip = ip
  const link = { name: 'flannel.1', kind: 'vxlan', up: true, mtu: 1450, master: null, vxlanPort: 8472 }
  nodeOf(evidence, 's1').network.links = [{ ...link, addresses: [`${at.tunnel}/32`] }]
  const ports = [{ protocol: 'TCP', port: 80, nodePort: 30080, targetPort: 8080 }]
  kube.services = [
    { namespace: 'shop', name: 'web', type: 'NodePort', clusterIp: at.service, ports, selector: { app: 'web' } },
  ]
  return evidence
}

/** By default, as s1 sees shop/cli call the Service. */
export const opening = (outcome: SeenOpening['outcome'], more: Partial<SeenOpening> = {}): SeenOpening => ({
  node: 's1',
  client: at.cli,
  seenAs: more.client ?? at.cli,
  pod: '',
  called: at.service,
  calledPort: 80,
  server: at.web,
  port: 8080,
  protocol: 'tcp',
  outcome,
  refuser: '',
  isPassedOn: true,
  isProbe: false,
  count: 5,
  firstMs: fromMs + 10_000,
  lastMs: fromMs + 14_000,
  ...more,
})

/** The same attempts on the next node. */
export const arriving = (one: SeenOpening, more: Partial<SeenOpening> = {}): SeenOpening => ({
  ...one,
  node: 's2',
  client: one.seenAs,
  called: one.server,
  calledPort: one.port,
  ...more,
})
export const byKubeRouter = { outcome: 'refused', refuser: 'kube-router', isPassedOn: false } as const
export const refusedOnS2 = (one: SeenOpening): SeenOpening[] => [one, arriving(one, byKubeRouter)]

export const livesOf = ({ facts }: Evidence): PodLife[] => facts.kube.pods.map((one) => lifeOf(one, fromMs))

export function having(openings: SeenOpening[], evidence = shop(), lives = livesOf(evidence)): Evidence {
  const heard = { nodes, whole: nodes, openings, notMeasured: [] }
  const connections = ownConnections(heard, evidence.facts, evidence.facts.kube, lives)
  return { ...evidence, observed: { nodes, connections, troubles: [] } }
}

/** Three Jobs of a CronJob, which the policy admits. */
export function jobs(outcome: 'refused' | 'answered'): Evidence {
  const evidence = shop()
  const pods = [0, 1, 2].map((number) =>
    pod('shop', `backup-2900000${number}-x7k2p`, 's1', {
      ip: `10.42.0.2${number}`,
      owner: `Job/backup-2900000${number}`,
      labels: { app: 'cli' },
      startedMs: fromMs + 9_000,
    }),
  )
  const openings = pods.map(({ ip }) => opening(outcome, { client: ip, count: 1 }))
  const lives = [...livesOf(evidence), ...pods.map((one) => lifeOf(one, fromMs + 9_000))]
  return having(outcome === 'refused' ? openings.flatMap(refusedOnS2) : openings, evidence, lives)
}
