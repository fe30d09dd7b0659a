/** The workload of ../diagnose.ts. */
import {
  app,
  type Container,
  deployment,
  type Manifest,
  namespace,
  policy,
  server,
  service,
  tcp,
  tcpPort,
} from '../../src/lab/scenarios/manifests.ts'
import { busybox as image } from '../../test/lab/support/own-images.ts'

const [onServer, onAgent] = [{ nodes: ['s1'] }, { nodes: ['a1'] }]
const named = (text: string) => ({ namespace: text.replace(/\/.*/, ''), name: text.replace(/.*\//, '') })
const listens = (port: number): Container[] => [
  server('main', { image, command: ['httpd', '-f', '-p', String(port)] }, [tcp(port, 'main')]),
]
const repeats = (line: string): Container => ({
  name: 'main',
  image,
  command: ['sh', '-c', `while :; do ${line}; sleep 1; done`],
})
const calls = (host: string, port: number) => `nc -w 3 ${host} ${port} -e true`
const admits = (name: string, from: object, port: number) =>
  policy(named(name).namespace, named(name).name, {
    podSelector: app(named(name).name),
    policyTypes: ['Ingress'],
    ingress: [{ from: [from], ports: [tcpPort(port)] }],
  })

/** A client that a policy admits to one port, and another that keeps trying a port that it forbids. */
export const shop: Manifest[] = [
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
