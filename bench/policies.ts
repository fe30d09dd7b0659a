/**
 * Measures how long `migrate policies` compares a cluster with 1,000 pods and 510 policies, beside judging every pair of pods
 * (docs/measurements.md). Run it with: npm run bench:policies. It exits with 1 when the comparison takes more than 5 s of a core
 * or 500 MB.
 */
import { policySpecSchema } from '../src/access/kube/policy-spec.ts'
import { comparePolicies } from '../src/cluster/policies/compare.ts'
import { cilium } from '../src/cluster/policies/enforcers.ts'
import { judgeOf } from '../src/cluster/policies/verdict.ts'
import { policiesOf } from '../src/lab/scenarios/ring-policies.ts'
import { table } from '../src/report/table.ts'
import { someFacts } from '../test/support/some-facts.ts'
import { coreSeconds } from './support/core-seconds.ts'

const [mostSeconds, mostMegabytes] = [5, 500]
const podCount = 1_000
const namespaces = Array.from({ length: 34 }, (_, at) => `team-${at}`)
const apps = ['web', 'cli', 'probe', 'db', 'batch']

const facts = someFacts()
const [example] = facts.kube.pods
if (example === undefined) throw new Error('there is no example of a pod')
facts.kube.namespaces = namespaces.map((name) => ({ name, labels: { team: name } }))
facts.kube.pods = Array.from({ length: podCount }, (_, at) => {
  const app = apps[Math.floor(at / namespaces.length) % apps.length] ?? ''
  return {
    ...example,
    namespace: namespaces[at % namespaces.length] ?? '',
    name: `${app}-${at}`,
    owner: `ReplicaSet/${app}`,
    ip: `10.42.${at % 4}.${Math.floor(at / 4) + 2}`,
    labels: { app, role: app === 'web' ? 'server' : 'client' },
    containerPorts: [{ name: 'web', port: 8080, protocol: 'TCP', hostPort: null }],
  }
})
facts.kube.policies = namespaces.flatMap((namespace, at) =>
  Object.entries(policiesOf(namespaces[(at + 1) % namespaces.length] ?? '', namespace, at % 2 === 0)).map(
    ([name, spec]) => ({ namespace, name, spec: policySpecSchema.parse(spec) }),
  ),
)

const seconds = await coreSeconds(() => comparePolicies(facts, cilium))
const megabytes = process.resourceUsage().maxRSS / 1_000

/** One pod against all others, for both programs: the whole takes as many times as there are pods. */
const onePod = await coreSeconds(() => {
  const judges = [judgeOf(facts.kube, cilium), judgeOf(facts.kube)]
  const [from] = facts.kube.pods
  for (const to of facts.kube.pods)
    for (const judge of judges)
      if (from)
        judge.verdict({ from: { kind: 'pod', pod: from }, to: { kind: 'pod', pod: to }, port: 8080, protocol: 'TCP' })
})

const rows = [
  ['', 'seconds of a core', 'MB'],
  ['migrate policies', seconds.toFixed(1), megabytes.toFixed(0)],
  ['every pair of pods', `${(onePod * podCount).toFixed(0)} (from one pod)`, ''],
]
process.stdout.write(`${podCount} pods, ${facts.kube.policies.length} policies\n${table(rows, 100).join('\n')}\n`)
if (seconds > mostSeconds || megabytes > mostMegabytes) process.exitCode = 1
