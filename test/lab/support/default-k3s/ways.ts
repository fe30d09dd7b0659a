import { waitUntil } from '../../../../src/lab/host.ts'
import type { Lab } from '../../../../src/lab/lab.ts'
import type { PlannedNode } from '../../../../src/lab/layout.ts'
import { onNode, serverOf } from '../lab-access.ts'
import { urlGapsDuring } from '../outside-client.ts'
import { apiGroup, ports } from './front-door.ts'

export const kubectl = (lab: Lab, words: string): Promise<string> => onNode(lab, serverOf(lab), `k3s kubectl ${words}`)
const tryKubectl = (lab: Lab, ...words: string[]) => lab.exec(serverOf(lab), ['k3s', 'kubectl', '-n', 'web', ...words])

/** ServiceLB gives a LoadBalancer the address of every node. */
const firewalledPortsOf = (nodes: readonly PlannedNode[]) =>
  nodes.flatMap(({ name, address }) => [
    { name: `LoadBalancer on ${name}`, url: `http://${address}:${ports.loadBalancer}/`, says: 'shop' },
    { name: `host port on ${name}`, url: `http://${address}:${ports.host}/`, says: 'hello' },
    { name: `Ingress on ${name}`, url: `http://${address}:${ports.ingress}/`, says: 'shop' },
  ])

/** The longest time for which each door did not answer a client outside, while `work` went on. */
export async function gapsDuring(lab: Lab, work: () => Promise<unknown>): Promise<Record<string, number>> {
  const doors = firewalledPortsOf(lab.nodes)
  const gapsMs = await urlGapsDuring(
    lab,
    doors.map(({ url }) => url),
    work,
  )
  return Object.fromEntries(doors.map(({ name }, at) => [name, gapsMs[at] ?? Number.POSITIVE_INFINITY]))
}

async function helloPods(lab: Lab): Promise<{ node: string; name: string; address: string }[]> {
  const columns = '--output=custom-columns=:.spec.nodeName,:.metadata.name,:.status.podIP'
  const { stdout } = await tryKubectl(lab, 'get', 'pods', '--selector=app=hello', '--no-headers', columns)
  const rows = [...stdout.matchAll(/^(\S+) +(\S+) +([\d.]+)$/gm)]
  return rows.map(([, node = '', name = '', address = '']) => ({ node, name, address }))
}

/** What the pod `hello` of each node does not reach: kubelets, the API, the others, and a Service by its name. */
async function brokenFromPods(lab: Lab, nodes: readonly PlannedNode[]): Promise<string[]> {
  const pods = await helloPods(lab)
  const connect = (address: string, port: number) => `nc -w 2 ${address} ${port} </dev/null`
  const page = (host: string, says: string) => `timeout 3 wget -qO- http://${host}/ | grep -q ${says}`
  const tries = [
    ...nodes.flatMap(({ name, role, address }) =>
      (role === 'server' ? [10_250, 6443] : [10_250]).map((port) => [`${name}:${port}`, connect(address, port)]),
    ),
    ...pods.map(({ node, address }) => [`the pod on ${node}`, page(`${address}:8080`, 'hello')]),
    ['the Service shop', page(`shop.web.svc.cluster.local:${ports.loadBalancer}`, 'shop')],
  ]
  const script = tries.map(([what, command]) => `{ ${command}; } >/dev/null 2>&1 || echo ${what} &`).join('\n')
  const broken = nodes.map(async ({ name }) => {
    const pod = pods.find(({ node }) => node === name)
    if (pod === undefined) return [`${name} has no pod`]
    const { code, stdout, stderr } = await tryKubectl(lab, 'exec', pod.name, '--', 'sh', '-c', `${script}\nwait`)
    if (code !== 0) return [`exec in the pod on ${name}: ${stderr.trim()}`]
    return stdout.split('\n').flatMap((what) => (what === '' ? [] : `pod on ${name} > ${what}`))
  })
  return (await Promise.all(broken)).flat()
}

/** The ways into and out of the cluster that do not work now. Tried without the product's probes. */
export async function brokenWays(lab: Lab, nodes: readonly PlannedNode[] = lab.nodes): Promise<string[]> {
  const doors = firewalledPortsOf(nodes).map(async ({ name, url, says }) => {
    const { stdout } = await lab.run(['curl', '--silent', '--noproxy', '*', '--max-time', '2', url])
    return stdout === `${says}\n` ? [] : [name]
  })
  const fromPods = brokenFromPods(lab, nodes)
  const api = await tryKubectl(lab, 'get', '--raw', `/apis/${apiGroup}/v1/greetings/hello`, '--request-timeout=5s')
  const reviewed = await tryKubectl(lab, 'create', 'configmap', 'tried', '--dry-run=server', '--request-timeout=5s')
  return [
    ...(await Promise.all([...doors, fromPods])).flat(),
    ...(api.stdout.includes('Greeting') ? [] : ['aggregated API']),
    ...(reviewed.stderr.includes('reviewed by extension') ? [] : ['admission webhook']),
  ]
}

export async function everyWayWorks(lab: Lab, nodes: readonly PlannedNode[] = lab.nodes): Promise<void> {
  let broken: string[] = []
  await waitUntil({ waitingFor: () => broken.join(', '), timeoutMs: 300_000, everyMs: 2_000 }, async () => {
    broken = await brokenWays(lab, nodes)
    return broken.length === 0 ? true : undefined
  })
}
