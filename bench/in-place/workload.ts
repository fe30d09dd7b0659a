/**
 * Adds the pods and policies that observe.ts needs to a real practice cluster of two nodes or more.
 * Run it as root: node bench/in-place/workload.ts LAB [--fill NODE]
 */
import { parseArgs } from 'node:util'
import { waitUntil } from '../../src/lab/host.ts'
import { find, type Lab } from '../../src/lab/lab.ts'
import {
  app,
  type Container,
  deployment,
  type Manifest,
  namespace,
  type Port,
  policy,
  server,
  service,
  tcp,
  tcpPort,
  toDns,
} from '../../src/lab/scenarios/manifests.ts'
import { onNode, serverOf } from '../../test/lab/support/lab-access.ts'
import { busybox, manifestsFor, pauseImage } from '../../test/lab/support/own-images.ts'
import { listPods } from './api.ts'

export const space = 'in-place'
/** The pods answer on 8080 themselves. On `echo`, `bound` and `group` the probe answers for them, while it runs. */
export const ports = { echo: 7700, bound: 7701, group: 7702, host: 7710, loadBalancer: 7711, node: 30_770 }
/** On two nodes, these are the pods that the probe itself needs. */
export const fewestPods = 16
/** Those that the probe tries. */
export const fewestPolicies = 8
const size = { pods: 40, policies: 60, fullNode: 110, fillerApps: 6 }

/** The clients run on `here`, and what they reach on another node runs on `there`. */
export function sidesOf({ nodes }: Pick<Lab, 'nodes'>) {
  const [there, here] = [nodes[0], nodes.at(-1)]
  if (there === undefined || here === undefined || here === there) throw new Error('the lab needs two nodes or more')
  return { here, there }
}

const named = (name: string) => ({ namespace: space, name })
export const pause = { name: 'pause', image: pauseImage, command: ['/pause'] }
const httpd = { image: busybox, command: ['httpd', '-f', '-p', '8080'] }
export const web = (...more: Port[]): Container[] => [server('web', httpd, [tcp(8080), ...more])]
const echoPort = { port: ports.echo, targetPort: ports.echo }
/** The app of a pod with a host port, on a node that has joined. */
export const latecomer = 'latecomer'
export const isNewcomer = (appName: string): boolean => appName.startsWith('newcomer-')

function pods(lab: Lab, count: number): Manifest[] {
  const { here, there } = sidesOf(lab)
  const on = (node: string, name: string, containers = web()) => deployment(named(name), containers, { nodes: [node] })
  const readinessProbe = { tcpSocket: { port: 8080 }, periodSeconds: 1, timeoutSeconds: 2, failureThreshold: 1 }
  const probed = web().map((container) => ({ ...container, readinessProbe }))
  const cast = [
    ...['client', 'near', 'stranger', 'caged', 'talker', 'listener'].map((name) => on(here.name, name)),
    on(here.name, 'probed', probed),
    on(there.name, 'far'),
    on(there.name, 'door', web({ ...tcp(ports.echo, 'echo'), hostPort: ports.host })),
    deployment({ ...named('several'), replicas: 3 }, web()),
    ...lab.nodes.map(({ name }) =>
      deployment({ ...named(`newcomer-${name}`), replicas: 2, labels: { role: 'newcomer' } }, web(), { nodes: [name] }),
    ),
  ]
  const left = count - cast.reduce((sum, { spec }) => sum + Number(spec?.replicas), 0)
  const fillers = Array.from({ length: size.fillerApps }, (_, at) =>
    deployment({ ...named(`app-${at}`), replicas: Math.max(0, Math.ceil((left - at) / size.fillerApps)) }, web()),
  )
  return [...cast, ...fillers]
}

function services(): Manifest[] {
  const balancer = service({ ...named('balancer'), app: 'door' }, [{ ...echoPort, port: ports.loadBalancer }])
  return [
    service(named('far'), [echoPort]),
    service(named('several'), [echoPort]),
    service(named('door'), [{ ...echoPort, nodePort: ports.node }]),
    { ...balancer, spec: { ...balancer.spec, type: 'LoadBalancer' } },
  ].map(inBothFamilies)
}

/** Where the cluster has both. */
export const inBothFamilies = (one: Manifest): Manifest => ({
  ...one,
  spec: { ...one.spec, ipFamilyPolicy: 'PreferDualStack' },
})

function policies(count: number): Manifest[] {
  const newcomers = { matchLabels: { role: 'newcomer' } }
  const open = [tcpPort(8080), tcpPort(ports.echo), { port: ports.echo, protocol: 'UDP' as const }]
  const admit = (name: string, to: object, from: object, allowed = open) =>
    policy(space, name, {
      podSelector: to,
      policyTypes: ['Ingress'],
      ingress: [{ from: [{ podSelector: from }], ports: allowed }],
    })
  const tried = [
    ...['near', 'far', 'several', 'probed'].map((name) => admit(name, app(name), app('client'))),
    admit('near-from-caged', app('near'), app('caged')),
    admit('far-from-newcomers', app('far'), newcomers),
    admit('newcomers', newcomers, app('client')),
    policy(space, 'caged', {
      podSelector: app('caged'),
      policyTypes: ['Egress'],
      egress: [toDns, { to: [{ podSelector: app('near') }] }],
    }),
  ]
  const filler = (at: number) => app(`app-${at % size.fillerApps}`)
  const others = Array.from({ length: count - tried.length }, (_, at) => {
    const round = Math.floor(at / size.fillerApps)
    return admit(`app-${at}`, filler(at), filler(at + round + 1), [tcpPort(8080 + round)])
  })
  return [...tried, ...others]
}

/** Resolves when the pods of the Deployments among them are ready. */
export async function applyAndWait(lab: Lab, objects: readonly Manifest[]): Promise<void> {
  await onNode(
    lab,
    serverOf(lab),
    `k3s kubectl apply --server-side -f - <<'END'\n${await manifestsFor(lab, objects)}END`,
  )
  const wanted = objects.filter(({ kind }) => kind === 'Deployment')
  let lacking = wanted
  const waitingFor = () => `the pods of ${lacking.map(({ metadata }) => metadata.name).join(', ')}`
  await waitUntil({ waitingFor, timeoutMs: 600_000, everyMs: 2_000 }, async () => {
    const ready = ((await listPods(lab))?.items ?? []).filter((pod) => pod.isReady && !pod.isEnding)
    lacking = wanted.filter(
      ({ metadata, spec }) =>
        ready.filter((pod) => pod.namespace === metadata.namespace && pod.app === metadata.name).length <
        Number(spec?.replicas),
    )
    return lacking.length === 0 ? true : undefined
  })
}

/** By default 40 pods and 60 policies, and at least `fewestPods` and `fewestPolicies`. Resolves when the pods are ready. Safe to repeat. */
export const addWorkload = (lab: Lab, count = size.pods, policyCount = size.policies): Promise<void> =>
  applyAndWait(lab, [namespace(space), ...policies(policyCount), ...services(), ...pods(lab, count)])

/** Adds pause containers until the node has 110 pods, the kubelet's limit. The probe sends from each of them. */
export async function fillNode(lab: Lab, node: string): Promise<void> {
  const all = (await listPods(lab))?.items
  if (all === undefined) throw new Error('no server answers')
  const others = all.filter((pod) => pod.node === node && !pod.isEnding && pod.app !== 'fill')
  const replicas = size.fullNode - others.length
  await applyAndWait(lab, [deployment({ ...named('fill'), replicas }, [pause], { nodes: [node] })])
}

if (import.meta.main) {
  const { values, positionals } = parseArgs({ options: { fill: { type: 'string' } }, allowPositionals: true })
  const lab = find(positionals[0])
  await addWorkload(lab)
  if (values.fill !== undefined) await fillNode(lab, values.fill)
}
