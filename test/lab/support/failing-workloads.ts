/** Workloads that call each other: some without a fault, and four whose connections fail although their owner allows them. */
import { network } from '../../../src/lab/layout.ts'
import {
  app,
  type Container,
  cronJobWith,
  deployment,
  type Manifest,
  namespace,
  namespaceCalled,
  policy,
  server,
  service,
  tcp,
  tcpPort,
  toDns,
} from '../../../src/lab/scenarios/manifests.ts'
import { busybox as image } from './own-images.ts'

const [onServer, onAgent] = [{ nodes: ['s1'] }, { nodes: ['a1'] }]
const named = (text: string) => ({ namespace: text.replace(/\/.*/, ''), name: text.replace(/.*\//, '') })
const listens = (port: number): Container[] => [
  server('main', { image, command: ['httpd', '-f', '-p', String(port)] }, [tcp(port, 'main')]),
]
const repeats = (line: string, first = ':'): Container => ({
  name: 'main',
  image,
  command: ['sh', '-c', `${first}; while :; do ${line}; sleep 1; done`],
})
const calls = (host: string, port: number) => `nc -w 3 ${host} ${port} -e true`
const admits = (name: string, from: object, port: number) =>
  policy(named(name).namespace, named(name).name, {
    podSelector: app(named(name).name),
    policyTypes: ['Ingress'],
    ingress: [{ from: [from], ports: [tcpPort(port)] }],
  })

/** A client that a policy admits to one port, and another that keeps trying a port that it forbids. */
export const healthy: Manifest[] = [
  namespace('shop'),
  deployment(named('shop/web'), listens(8080), onServer),
  service(named('shop/web'), [
    { port: 80, targetPort: 8080 },
    { name: 'admin', port: 9000, targetPort: 9000 },
  ]),
  admits('shop/web', { podSelector: app('client') }, 8080),
  deployment(named('shop/client'), [repeats(calls('web', 80))], onAgent),
  deployment(named('shop/nosy'), [repeats(calls('web', 9000))], onAgent),
]

/** A pod that nobody calls, and whose policy admits nobody. */
export const refusing: Manifest[] = [
  namespace('judge'),
  deployment(named('judge/db'), listens(5432), onServer),
  policy('judge', 'db', { podSelector: {}, policyTypes: ['Ingress'] }),
]

/** The namespace denies all but DNS and its database. Like psql, nc ends at "Connection refused". */
export const notes: Manifest[] = [
  namespace('notes'),
  deployment(named('notes/db'), listens(5432), onServer),
  service(named('notes/db'), [{ port: 5432, targetPort: 5432 }]),
  policy('notes', 'default', {
    podSelector: {},
    policyTypes: ['Ingress', 'Egress'],
    egress: [toDns, { to: [{ podSelector: app('db') }], ports: [tcpPort(5432)] }],
  }),
  admits('notes/db', { podSelector: app('backup') }, 5432),
]

export const backup: Manifest = cronJobWith(
  named('notes/backup'),
  { schedule: '* * * * *' },
  {
    metadata: { labels: { app: 'backup' } },
    spec: {
      nodeName: 'a1',
      restartPolicy: 'Never',
      containers: [{ name: 'main', image, command: ['nc', 'db', '5432', '-e', 'true'] }],
    },
  },
)

export const lanPort = 8123

/** The policy admits the operator's machine, and ServiceLB offers the pod at the address of each node. */
export const behindLoadBalancer: Manifest[] = [
  namespace('home'),
  deployment(named('home/hub'), listens(lanPort), onServer),
  {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: named('home/hub'),
    spec: {
      type: 'LoadBalancer',
      externalTrafficPolicy: 'Cluster',
      selector: { app: 'hub' },
      ports: [{ port: lanPort }],
    },
  },
  admits('home/hub', { ipBlock: { cidr: `${network.operator}/32` } }, lanPort),
]

export const ingressOnHost: Manifest[] = [
  namespace('edge'),
  namespace('blog'),
  deployment(named('blog/site'), listens(8080), onServer),
  service(named('blog/site'), [{ port: 80, targetPort: 8080 }]),
  admits('blog/site', { namespaceSelector: namespaceCalled('edge') }, 8080),
  deployment(named('edge/ingress'), [repeats(calls('site.blog', 80))], { ...onAgent, hostNetwork: true }),
]

const vpn = {
  ...repeats(calls('files', 80), 'ip rule add priority 100 table 100; ip route add unreachable default table 100'),
  securityContext: { capabilities: { add: ['NET_ADMIN'] } },
}

/** It routes everything into a tunnel that is not there. */
export const brokenInside: Manifest[] = [
  namespace('media'),
  deployment(named('media/files'), listens(8080), onServer),
  service(named('media/files'), [{ port: 80, targetPort: 8080 }]),
  deployment(named('media/vpn'), [vpn], onAgent),
]
