import {
  app,
  clusterDns,
  deployment,
  type Manifest,
  namespace,
  namespaceCalled,
  type PolicySpec,
  policy,
  service,
  serving,
  tcpPort,
  toDns,
  toInternet,
} from './manifests.ts'
import { churningJobs, gapOf, homeAssistant, named, refusalsAreHeard } from './parts.ts'
import type { Scenario } from './scenario.ts'

/**
 * How many policies each namespace has. In the real cluster it was 71 in one, 18 in automation, and about 130 in all.
 */
const policiesIn = { web: 71, automation: 18, databases: 16, monitoring: 15, infra: 10 } as const

/** [namespace, name, replicas, index of its node, or null for any node] */
const deployments = [
  ['automation', 'vm-waker', 1, 1],
  ['automation', 'traccar', 1, 0],
  ['automation', 'mosquitto', 1, 2],
  ['databases', 'redis-sentinel', 2, null],
  ['databases', 'postgresql', 1, null],
  ['monitoring', 'loki', 1, null],
  ['monitoring', 'grafana', 1, null],
  ['web', 'shop', 2, null],
  ['web', 'api', 1, null],
] as const

/** Apps with a policy. Only some of them run. */
const automationApps = [
  'vm-waker',
  'traccar',
  'mosquitto',
  'zigbee2mqtt',
  'zwavejs',
  'nodered',
  'esphome',
  'frigate',
  'go2rtc',
  'matter',
  'music-assistant',
  'piper',
  'whisper',
  'openwakeword',
  'evcc',
  'ring-mqtt',
  'solar-forecast',
]

/** The only policy that selects Home Assistant. It restricts both directions. */
const ofHomeAssistant: PolicySpec = {
  podSelector: app('homeassistant'),
  policyTypes: ['Ingress', 'Egress'],
  ingress: [{ from: [{ namespaceSelector: namespaceCalled('infra') }], ports: [tcpPort(8123)] }],
  egress: [
    toDns,
    {
      to: [{ podSelector: app('vm-waker') }, { podSelector: app('traccar') }, { podSelector: app('mosquitto') }],
      ports: [tcpPort(8080)],
    },
    {
      to: [{ namespaceSelector: namespaceCalled('databases'), podSelector: app('postgresql') }],
      ports: [tcpPort(8080)],
    },
    toInternet,
  ],
}

/** Allows connections from Home Assistant only. */
const ofAutomation = (name: string): PolicySpec => ({
  podSelector: app(name),
  policyTypes: ['Ingress'],
  ingress: [{ from: [{ podSelector: app('homeassistant') }], ports: [tcpPort(8080)] }],
})

/** Allows the clients of the databases. */
const ofDatabases = (name: string): PolicySpec => ({
  podSelector: app(name),
  policyTypes: ['Ingress', 'Egress'],
  ingress: [
    {
      from: [
        { podSelector: {} },
        { namespaceSelector: namespaceCalled('web') },
        { namespaceSelector: namespaceCalled('automation') },
      ],
    },
  ],
  egress: [toDns, { to: [{ podSelector: {} }] }],
})

/** One of many small policies, such as a Helm chart has for each of its parts. */
function ofPart(name: string, index: number, others: readonly string[]): PolicySpec {
  const peers = [...others, name].map((one) => ({ podSelector: app(one) }))
  if (index % 3 === 0)
    return { podSelector: app(name), policyTypes: ['Ingress'], ingress: [{ from: peers, ports: [tcpPort(8080)] }] }
  if (index % 3 === 1) return { podSelector: app(name), policyTypes: ['Egress'], egress: [toDns, { to: peers }] }
  return {
    podSelector: app(name),
    policyTypes: ['Egress'],
    egress: [toInternet, { to: [{ namespaceSelector: namespaceCalled('databases') }], ports: [tcpPort(8080)] }],
  }
}

/** `count` policies for the parts of a namespace, three for each part, those that run first. */
function ofNamespace(name: string, count: number, running: readonly string[]): Manifest[] {
  return Array.from({ length: count }, (_, index) => {
    const part = running[Math.floor(index / 3)] ?? `part-${Math.floor(index / 3)}`
    return policy(name, `${part}-${['in', 'near', 'out'][index % 3]}`, ofPart(part, index, running))
  })
}

function policies(): Manifest[] {
  const databases = ['redis-sentinel', 'postgresql']
  return [
    policy('automation', 'homeassistant', ofHomeAssistant),
    ...automationApps.map((name) => policy('automation', name, ofAutomation(name))),
    ...databases.map((name) => policy('databases', name, ofDatabases(name))),
    ...ofNamespace('databases', policiesIn.databases - databases.length, []),
    ...ofNamespace('web', policiesIn.web, ['shop', 'api']),
    ...ofNamespace('monitoring', policiesIn.monitoring, ['grafana']),
    ...ofNamespace('infra', policiesIn.infra, []),
  ]
}

/**
 * Modelled on a user's home cluster: three servers, 130 NetworkPolicies, Home Assistant and vm-waker on different
 * nodes, and three CronJobs that cause most of the refusals. The CronJobs ran every 5, 10 and 15 minutes there. Here
 * they run every 1, 2 and 3 minutes, so that the problem shows sooner. A fourth CronJob causes the rest: as in that
 * cluster, suspending the three does not end all refusals.
 */
export const home: Scenario = {
  summary:
    "a home cluster with 130 policies: CronJobs change pods, and Home Assistant's connections are refused in bursts",
  minNodes: 3,
  agents: 0,
  files: [refusalsAreHeard],
  fault: gapOf(5),
  workload: (nodes, images) => ({
    objects: [
      ...Object.keys(policiesIn).map((name) => namespace(name)),
      ...clusterDns(images.dns),
      ...policies(),
      deployment(
        { namespace: 'automation', name: 'homeassistant' },
        [
          homeAssistant([
            ...['vm-waker', 'traccar', 'mosquitto'].map((name) => named(name, 'automation', 80)),
            named('postgresql', 'databases', 80),
          ]),
        ],
        { nodes: nodes.slice(0, 1) },
      ),
      ...deployments.flatMap(([space, name, replicas, at]) => [
        serving(
          { namespace: space, name, replicas },
          images.server,
          at === null ? {} : { nodes: nodes.slice(at, at + 1) },
        ),
        service({ namespace: space, name }, [{ port: 80, targetPort: 8080 }]),
      ]),
    ],
    pods: deployments.reduce((sum, [, , replicas]) => sum + replicas, 1) + 1,
    trouble: [
      ...churningJobs([
        ['infra', 'home-ip-updater', 1],
        ['monitoring', 'cloudfront-to-loki', 2],
        ['monitoring', 'agilepoker-to-loki', 3],
      ]),
      ...churningJobs([['databases', 'postgresql-check', 4]]),
    ],
  }),
}
