import { spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import { listPods, type Pod } from '../../../../bench/in-place/api.ts'
import { namespaceOfPod } from '../../../../bench/in-place/places.ts'
import { run } from '../../../../src/base/program.ts'
import type { Lab } from '../../../../src/lab/lab.ts'
import { app, deployment, namespace, policy, server, service } from '../../../../src/lab/scenarios/manifests.ts'
import type { Scenario } from '../../../../src/lab/scenarios/scenario.ts'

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

async function podCalled(lab: Lab, name: string): Promise<Pod> {
  const pod = (await listPods(lab))?.items.find((one) => one.namespace === space && one.app === name && !one.isEnding)
  if (pod === undefined) throw new Error(`there is no pod ${name}`)
  return pod
}

const inPod = async (lab: Lab, name: string) =>
  ['nsenter', `--net=${namespaceOfPod(lab.name, await podCalled(lab, name))}`, '--'] as const

/** The ways to the agent's pods that are open and should be shut, or shut and should be open. */
export async function wrongWays(lab: Lab): Promise<string[]> {
  const guarded = `${(await podCalled(lab, 'guarded')).address}:${ports.web}`
  const outside = ['nsenter', `--net=/run/netns/${lab.operatorNamespace}`, '--'] as const
  const ways = [
    ['client to guarded', await inPod(lab, 'client'), guarded, true],
    ['stranger to guarded', await inPod(lab, 'stranger'), guarded, false],
    ...lab.nodes.map(
      ({ name, address }) => [`NodePort on ${name}`, outside, `${address}:${ports.node}`, true] as const,
    ),
  ] as const
  const tried = ways.map(async ([name, from, to, isOpen]) => {
    const { code } = await run([...from, 'curl', '--silent', '--noproxy', '*', '--max-time', '10', `http://${to}/`])
    return (code === 0) === isOpen ? [] : [name]
  })
  return (await Promise.all(tried)).flat()
}

/** What bench/gate/wiretap.py looks for. */
const payload = '\nkubernetes\x07default\x03svc'

const holder = `
const socket = require('net').connect(${ports.echo}, process.argv[1], () => console.log('open'))
socket.on('error', () => {}).on('close', () => process.exit(1))
let last = Date.now(), longestMs = 0
const note = () => { longestMs = Math.max(longestMs, Date.now() - last); last = Date.now() }
socket.on('data', note)
setInterval(() => socket.write(${JSON.stringify(payload)}), 200)
process.stdin.resume().on('end', () => {
  socket.once('data', () => { console.log(longestMs); process.exit(0) })
  setTimeout(() => process.exit(1), 30_000)
})`

/**
 * Holds one connection from `client` to another pod while `work` runs.
 * @returns its longest silence in ms. null: it was lost
 */
export async function heldDuring(lab: Lab, work: () => Promise<unknown>, to = 'guarded'): Promise<number | null> {
  const [program, ...enter] = await inPod(lab, 'client')
  const { address = '' } = await podCalled(lab, to)
  const child = spawn(program, [...enter, process.execPath, '--eval', holder, address], {
    stdio: ['pipe', 'pipe', 'inherit'],
  })
  child.stdin.on('error', () => {})
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
  try {
    if ((await lines.next()).done) throw new Error(`client does not reach ${to}`)
    await work()
  } finally {
    child.stdin.end()
  }
  const { done, value } = await lines.next()
  return done ? null : Number(value)
}
