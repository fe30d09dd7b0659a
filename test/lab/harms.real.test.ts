/** A default move of a cluster with edits and policies by address, and the advice for a changed token. The tests go in order. */
import { writeFileSync } from 'node:fs'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { usualValues } from '../../bench/gate/destinations.ts'
import { applyAndWait } from '../../bench/in-place/workload.ts'
import { yamlText } from '../../src/base/yaml-text.ts'
import { type Finding, isBlocking } from '../../src/engine/model.ts'
import { imagesOf } from '../../src/lab/images.ts'
import { type Lab, type LabOptions, up } from '../../src/lab/lab.ts'
import { app, deployment, namespace, policy, server, tcpPort } from '../../src/lab/scenarios/manifests.ts'
import { alike, warningsOf } from '../../src/report/findings-text.ts'
import { editInventory } from './support/edit-inventory.ts'
import { avoidIpBlockFault, realK3s, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { migrate, mustMigrate } from './support/migrate.ts'
import { busybox } from './support/own-images.ts'

const name = process.env.REAL_LAB ?? 'real-harms'
const data = '/var/lib/rancher/k3s/server'
const polling = { interval: 2_000, timeout: 300_000 }
let lab: Lab

/** With the inventory that `migrate lab up` writes, which accepts nothing. */
async function start(options: LabOptions): Promise<void> {
  await takeDown(name)
  lab = await up({ name, servers: 1, k3s: await realK3s(), say: console.log, ...options })
  avoidIpBlockFault(lab)
}
afterAll(() => takeDown(name))

const onServer = (script: string) => onNode(lab, 's1', script)
const kubectl = (words: string) => onServer(`k3s kubectl ${words}`)
const findings = async (): Promise<Finding[]> =>
  JSON.parse((await migrate(lab, ['preflight', '--json'])).stdout).findings

/** What the screen shows without `--verbose`. */
function toRead(all: readonly Finding[]): Finding[] {
  const shown = [...alike(all.filter(({ level }) => level === 'blocks' || level === 'unknown')), ...warningsOf(all)]
  console.log(shown.map(({ finding: { level, id, detail } }) => `${level} ${id}: ${detail}`).join('\n'))
  return shown.map(({ finding }) => finding)
}

const tokenFile = '/etc/rancher/k3s/config.yaml.d/50-token.yaml'
const setToken = (flag: string, value: string) =>
  onServer(`mkdir -p "$(dirname ${tokenFile})" && echo "${flag}: ${value}" >${tokenFile}`)

/** Changes a token, does what pre-flight then says, and starts K3s twice: a wrong agent token stops only the second start. */
async function changeAndFollow(flag: 'token' | 'agent-token'): Promise<string> {
  const ofTokens = async () => (await findings()).filter(({ id }) => id === 'k3s-tokens')
  await setToken(flag, 'another-one')
  const found = await ofTokens()
  expect(found).toMatchObject([{ level: 'blocks', detail: expect.stringContaining(`the ${flag} in K3s'`) }])
  const { fix = '' } = found[0]
  const [file] = /\/var\/lib\/\S*token/.exec(fix)
  const isLink = (await onServer(`test -L ${file} && echo yes; true`)) !== ''
  const advice = isLink ? `remove ${flag} from the configuration` : `set ${flag} (there )?to (the|its) content`
  expect(fix).toMatch(new RegExp(advice))
  await (isLink ? onServer(`rm ${tokenFile}`) : setToken(flag, `$(cat ${file})`))
  expect(await ofTokens()).toMatchObject([{ level: 'fine' }])
  for (const _ of [1, 2]) {
    await onServer('systemctl restart k3s')
    await expect.poll(() => kubectl('get --raw /readyz'), polling).toBe('ok')
  }
  return isLink ? 'link' : 'file'
}

const ports = [7000, 7001]
const pods = { 'to-api': 'a1', 'to-nodes': 'a1', 'to-pods': 'a1', free: 'a1', 'for-pods': 's1', 'for-nodes': 's1' }

function objects() {
  const ranges = (...cidrs: string[]) => cidrs.map((cidr) => ({ ipBlock: { cidr } }))
  const out = (pod: string, port: number, cidr: string) =>
    policy('ranges', pod, {
      podSelector: app(pod),
      policyTypes: ['Egress'],
      egress: [{ to: ranges(cidr), ports: [tcpPort(port)] }],
    })
  const into = (pod: string, ...cidrs: string[]) =>
    policy('ranges', pod, {
      podSelector: app(pod),
      policyTypes: ['Ingress'],
      ingress: [{ from: ranges(...cidrs), ports: [tcpPort(7000)] }],
    })
  // The pods declare neither of their ports.
  const listening = (pod: string) => [server(pod, imagesOf(busybox).listening(ports), [])]
  return [
    namespace('ranges'),
    out('to-api', 6443, `${lab.nodes[0].address}/32`),
    out('to-nodes', 10_250, '192.168.77.0/24'),
    out('to-pods', 7000, '10.42.0.0/16'),
    into('for-pods', '10.42.0.0/16'),
    into('for-nodes', '10.42.0.0/31', '10.42.1.0/31'),
    ...Object.entries(pods).map(([pod, node]) =>
      deployment({ namespace: 'ranges', name: pod }, listening(pod), { nodes: [node] }),
    ),
  ]
}

/** Every connection that works, from each of these pods and nodes to the others, the API and the DNS. */
async function allowed(): Promise<string[]> {
  const { items } = JSON.parse(await kubectl('-n ranges get pods -o json'))
  const servers = [
    ...items.flatMap(({ metadata, status }) => ports.map((port) => [metadata.labels.app, status.podIP, port])),
    ...lab.nodes.flatMap((node) => [22, 6443, 10_250].map((port) => [node.name, node.address, port])),
    ['api', '10.43.0.1', 443],
    ['dns', '10.43.0.10', 53],
  ]
  const script = (client: string, connect: (address: string, port: number) => string) =>
    servers
      .filter(([one]) => one !== client)
      .map(
        ([one, address, port]) => `{ ${connect(address, port)} >/dev/null 2>&1 && echo "${client} ${one}:${port}"; } &`,
      )
      .concat('wait')
      .join('\n')
  const fromPod = (address: string, port: number) => `nc -w 5 ${address} ${port} </dev/null`
  const fromNode = (address: string, port: number) => `timeout 5 bash -c '</dev/tcp/${address}/${port}'`
  const said = await Promise.all([
    ...Object.keys(pods).map((pod) => kubectl(`-n ranges exec deploy/${pod} -- sh -c '${script(pod, fromPod)}'`)),
    ...lab.nodes.map((node) => onNode(lab, node.name, script(node.name, fromNode))),
  ])
  return said.join('').split('\n').filter(Boolean).toSorted()
}

describe('a healthy practice cluster', () => {
  beforeAll(async () => {
    await start({ agents: 1 })
    // As the manual says. Without it, each plan also says that no baseline has recorded flows.
    await mustMigrate(lab, 'baseline', '--duration', '15s')
  })

  test('has no blocker, and at most two warnings', async () => {
    const all = await findings()
    expect(toRead(all).length).toBeLessThanOrEqual(2)
    expect(all.filter(isBlocking)).toEqual([])
  })

  test('has at most four things to read with the values that most people want', async () => {
    const settings = { valuesFile: 'usual.yaml', loadBalancerPool: '192.168.77.240-192.168.77.250' }
    writeFileSync(`${lab.stateDir}/usual.yaml`, yamlText(usualValues))
    const keys = Object.keys(settings)
    editInventory(lab, (inventory) => keys.map((key) => inventory.setIn(['cilium', key], settings[key])))
    const all = await findings().finally(() =>
      editInventory(lab, (inventory) => keys.map((key) => inventory.deleteIn(['cilium', key]))),
    )
    expect(all.map(({ id }) => id)).toContain('values-chart')
    expect(toRead(all).length).toBeLessThanOrEqual(4)
  })

  test('starts after the advice for an agent token that it never had', async () => {
    expect(await changeAndFollow('agent-token')).toBe('link')
  })

  test('starts after the advice for a changed token', async () => {
    expect(await changeAndFollow('token')).toBe('file')
  })

  test('keeps an edited Corefile, and what its policies allow by address, in a default move', async () => {
    const corefile = () => kubectl('-n kube-system get configmap coredns -o jsonpath={.data.Corefile}')
    await applyAndWait(lab, objects())
    const Corefile = `${await corefile()}home.example:53 {\n    errors\n}\n`
    await kubectl(`-n kube-system patch configmap coredns -p '${JSON.stringify({ data: { Corefile } })}'`)
    let before: string[] = []
    const ofPolicies = async () => {
      before = await allowed()
      return before.filter((line) => /^to-| for-/.test(line))
    }
    await expect.poll(ofPolicies, polling).toEqual(
      [
        'a1 for-nodes:7000',
        'a1 for-pods:7000',
        'free for-pods:7000',
        // A node always reaches its own pods.
        ...['nodes:7000', 'nodes:7001', 'pods:7000', 'pods:7001'].map((one) => `s1 for-${one}`),
        'to-api api:443',
        'to-api s1:6443',
        'to-nodes a1:10250',
        'to-nodes s1:10250',
        ...['for-pods', 'free', 'to-api', 'to-nodes'].map((one) => `to-pods ${one}:7000`),
        'for-nodes for-pods:7000',
      ].toSorted(),
    )

    // Its range has the pods' gateway, so it opens the pod's own node, where nothing listens at that port.
    editInventory(lab, (inventory) => inventory.set('accept', ['policy-opens:ranges/to-pods']))
    const { code, stdout, stderr } = await migrate(lab, ['run', '--yes'])
    const said = stdout + stderr
    console.log(`${before.length} connections were allowed\n${said}`)

    expect(code).toBe(0)
    for (const step of ['start-held', 'start-released']) expect(said).toContain(step)
    expect(await onServer('ip -o link')).not.toContain('flannel.1')
    expect(await corefile()).toBe(Corefile)
    expect(await onServer(`find ${data}/manifests -name '*.skip'`)).toBe('')
    expect(await allowed()).toEqual(before)
  })
})

describe('a server with an agent token', () => {
  const k3sFlags = () => ({ execStart: [], config: [['agent-token', 'for-agents-only'] as const], dropIns: {} })
  const workload = () => ({ pods: 0, objects: [namespace('empty')] })
  beforeAll(() => start({ agents: 0, twin: { summary: 'no pods', minNodes: 1, k3sFlags, workload } }))

  test('starts after the advice for a changed one', async () => {
    expect(await changeAndFollow('agent-token')).toBe('file')
  })
})
