import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { type Pod, podsSchema } from '../../../../bench/in-place/api.ts'
import { namespaceOfPod } from '../../../../bench/in-place/places.ts'
import { run } from '../../../../src/base/program.ts'
import type { Lab } from '../../../../src/lab/lab.ts'
import { app, deployment, namespace, policy, server, service } from '../../../../src/lab/scenarios/manifests.ts'
import type { Scenario } from '../../../../src/lab/scenarios/scenario.ts'
import { onNode } from '../lab-access.ts'

const space = 'few'
const ports = { web: 8080, echo: 7700, node: 30_080 }
const doorLimitBitsPerS = 1_000_000
const named = (name: string) => ({ namespace: space, name })

/**
 * `guarded` on the first agent admits only `client`, and `door` on the last has a limit on what it sends. The clients are on
 * the server, where they cost less.
 */
export const fewPods: Scenario = {
  summary: 'four pods',
  minNodes: 2,
  workload(nodes, { server: { image } }) {
    const command = ['sh', '-c', `httpd -p ${ports.web}; exec nc -ll -p ${ports.echo} -e cat`]
    const on = (node: string, name: string) =>
      deployment(named(name), [server(name, { image, command })], { nodes: [node] })
    const door = on(nodes.at(-1) ?? '', 'door')
    const annotations = { 'kubernetes.io/egress-bandwidth': String(doorLimitBitsPerS) }
    Object.assign(Object(door.spec).template.metadata, { annotations })
    const pods = [on('s1', 'client'), on('s1', 'stranger'), on('a1', 'guarded'), door]
    const ingress = [{ from: [{ podSelector: app('client') }] }]
    const objects = [
      namespace(space),
      policy(space, 'guarded', { podSelector: app('guarded'), policyTypes: ['Ingress'], ingress }),
      service(named('door'), [{ port: ports.web, targetPort: ports.web, nodePort: ports.node }]),
      ...pods,
    ]
    return { objects, pods: pods.length }
  },
}

export async function podsOf(lab: Lab): Promise<Pod[]> {
  const keys = '--cacert server-ca.crt --cert client-admin.crt --key client-admin.key'
  const ask = `cd /var/lib/rancher/k3s/server/tls && curl -sSf ${keys} https://127.0.0.1:6443/api/v1/pods`
  return podsSchema.parse(JSON.parse(await onNode(lab, 's1', ask))).items.filter(({ isEnding }) => !isEnding)
}

async function podCalled(lab: Lab, name: string): Promise<Pod> {
  const pod = (await podsOf(lab)).find((one) => one.namespace === space && one.app === name)
  if (pod === undefined) throw new Error(`there is no pod ${name}`)
  return pod
}

/** What runs a program in the network of a pod on the server. */
async function inPod(lab: Lab, name: string, ...argv: string[]): Promise<[string, ...string[]]> {
  return ['nsenter', `--net=${namespaceOfPod(lab.name, await podCalled(lab, name))}`, '--', ...argv]
}

/** The ways to the agent's pods that are open and should be shut, or shut and should be open. */
export async function wrongWays(lab: Lab): Promise<string[]> {
  const curl = (to: string) => ['curl', '--silent', '--noproxy', '*', '--max-time', '10', `http://${to}/`]
  const toGuarded = curl(`${(await podCalled(lab, 'guarded')).address}:${ports.web}`)
  const outside = ['nsenter', `--net=/run/netns/${lab.operatorNamespace}`, '--'] as const
  const ways = [
    ['client to guarded', await inPod(lab, 'client', ...toGuarded), true],
    ['stranger to guarded', await inPod(lab, 'stranger', ...toGuarded), false],
    ...lab.nodes.map(
      ({ name, address }) => [`NodePort on ${name}`, [...outside, ...curl(`${address}:${ports.node}`)], true] as const,
    ),
  ] as const
  const [refused, timedOut] = [7, 28]
  const tried = ways.map(async ([name, command, isOpen]) =>
    (isOpen ? [0] : [refused, timedOut]).includes((await run(command)).code) ? [] : [name],
  )
  return (await Promise.all(tried)).flat()
}

/**
 * Holds one connection from `client` to another pod while `work` runs.
 * @returns its longest silence in ms. null: it was lost
 */
export async function heldDuring(lab: Lab, work: () => Promise<unknown>, to = 'guarded'): Promise<number | null> {
  const { address } = await podCalled(lab, to)
  const relay = `exec 3<>/dev/tcp/${address}/${ports.echo} && { cat <&3 & cat >&3; kill $!; }`
  const [program, ...words] = await inPod(lab, 'client', 'bash', '-c', relay)
  const { stdin, stdout } = spawn(program, words, { stdio: ['pipe', 'pipe', 'inherit'] })
  stdin.on('error', () => {})
  const sending = setInterval(() => stdin.write('.'), 200)
  const isAnswered = () => once(stdout, 'data', { signal: AbortSignal.timeout(30_000) }).then(Boolean, () => false)
  try {
    if (!(await isAnswered())) throw new Error(`client does not reach ${to}`)
    let [lastMs, longestMs] = [performance.now(), 0]
    stdout.on('data', () => {
      longestMs = Math.max(longestMs, performance.now() - lastMs)
      lastMs = performance.now()
    })
    await work()
    return (await isAnswered()) ? Math.round(longestMs) : null
  } finally {
    clearInterval(sending)
    stdin.end()
  }
}
