/** Policies that name pods and nodes by their addresses, and which pairs they allow on a real cluster: docs/policies.md#ipblock */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { sidesOf, web } from '../../../bench/in-place/workload.ts'
import type { Lab } from '../../../src/lab/lab.ts'
import { network } from '../../../src/lab/layout.ts'
import { app, deployment, namespace, policy, service, tcpPort } from '../../../src/lab/scenarios/manifests.ts'
import { onNode } from '../../lab/support/lab-access.ts'

export const space = 'ranges'
export const block = (cidr: string, ...except: string[]) => ({
  ipBlock: { cidr, ...(except.length > 0 && { except }) },
})
export const out = (name: string, to: object[], ports?: object[]) =>
  policy(space, name, { podSelector: app(name), policyTypes: ['Egress'], egress: [{ to, ...(ports && { ports }) }] })
const into = (name: string, ...from: object[]) =>
  policy(space, name, { podSelector: app(name), policyTypes: ['Ingress'], ingress: [{ from }] })
export const podOn = (node: string, name: string) => deployment({ namespace: space, name }, web(), { nodes: [node] })

const [pods, lan] = ['10.42.0.0/16', '192.168.77.0/24']
const outsidePort = 8_443
const nodePort = 30_880

/**
 * By node. Each selects the pod of its name.
 * @param first the start of s1's pod range
 */
const policiesOf = (lab: Lab, first: string) => ({
  s1: [
    out('to-all', [block('0.0.0.0/0')]),
    out('to-all-but-pods', [block('0.0.0.0/0', pods)]),
    out('to-ten', [block('10.0.0.0/8')]),
    out('to-lan', [block(lan)]),
    out('to-api', [block(`${lab.nodes[0].address}/32`)], [tcpPort(6443)]),
    into('from-pods', block(pods)),
    into('from-lan', block(lan)),
  ],
  s3: [
    out('to-public', [block('0.0.0.0/0', '10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16')]),
    out('to-pods', [block(pods)]),
    into('from-all', block('0.0.0.0/0')),
    into('from-all-but-pods', block('0.0.0.0/0', pods)),
    into('from-first-node', block(`${first}/24`)),
    // The plan says that this makes s1's open connections to other nodes hang. The probe has only those of s3.
    into('from-tunnel', block(`${first}/32`)),
  ],
})

/** The first address of a node's pod range. */
export const rangeStart = async (lab: Lab, node: string) =>
  (await onNode(lab, 's1', `k3s kubectl get node ${node} -o 'jsonpath={.spec.podCIDR}'`)).replace(/\/.*/s, '')

export async function rangeObjects(lab: Lab) {
  const all = Object.entries(policiesOf(lab, await rangeStart(lab, 's1')))
  const door = service({ namespace: space, name: 'from-lan' }, [{ port: 80, targetPort: 8080, nodePort }])
  return [
    namespace(space),
    ...all.flatMap(([node, policies]) => [
      podOn(node, `free-${node}`),
      ...policies.flatMap((one) => [one, podOn(node, one.metadata.name)]),
    ]),
    { ...door, spec: { ...door.spec, externalTrafficPolicy: 'Local' } },
  ]
}

export const kubectl = (lab: Lab, words: string) => onNode(lab, 's1', `k3s kubectl -n ${space} ${words}`)

interface Server {
  /** As `migrate policies` names it. */
  name: string
  address: string
  port: number
}

export interface Reached {
  /** `client -> server:port/tcp`, as `migrate policies` names a connection. */
  name: string
  /** Tells the pairs of one name apart. */
  id: string
  works: boolean
}

/** Connects from the network namespace of a pod, or from its node. */
async function tryFrom(lab: Lab, node: string, pod: string | null, servers: readonly Server[]): Promise<boolean[]> {
  const netns = `$(k3s crictl inspectp -o json "$(k3s crictl pods -q --name '^${pod}$' --state Ready)" | grep -o '/var/run/netns/[^"]*' | head -n 1)`
  const enter = pod === null ? '' : 'nsenter --net="$netns"'
  const tries = servers.map(
    ({ address, port }, at) =>
      `{ ${enter} timeout 3 bash -c '</dev/tcp/${address}/${port}' 2>/dev/null && echo ${at}; } &`,
  )
  const script = [...(pod === null ? [] : [`netns=${netns}`, '[ -e "$netns" ] || exit 1']), ...tries, 'wait'].join('\n')
  const answered = (await onNode(lab, node, script)).split('\n')
  return servers.map((_, at) => answered.includes(`${at}`))
}

/** A server on another machine than the nodes. */
async function serveOutside(lab: Lab): Promise<AsyncDisposable> {
  const listen = `require("net").createServer((one) => one.on("error", () => {}).end()).listen(${outsidePort}, "${network.operator}", () => console.log())`
  const child = spawn('nsenter', [`--net=/run/netns/${lab.operatorNamespace}`, process.execPath, '-e', listen])
  await once(child.stdout, 'data')
  return { [Symbol.asyncDispose]: async () => void (await Promise.all([once(child, 'close'), child.kill()])) }
}

/** @param only the names of the clients. Default: all pods, and the nodes */
export async function reach(lab: Lab, only?: readonly string[]): Promise<Reached[]> {
  await using _outside = await serveOutside(lab)
  const { there, here } = sidesOf(lab)
  const nodes = [there, here]
  const { items } = JSON.parse(await kubectl(lab, 'get pods --field-selector status.phase=Running -o json'))
  const running = items
    .filter(({ metadata }) => !metadata.deletionTimestamp)
    .map(({ metadata, spec, status }) => ({
      app: metadata.labels.app,
      pod: metadata.name,
      node: spec.nodeName,
      ip: status.podIP,
    }))
  const toPods = running
    .filter((one) => /^(free|from)-/.test(one.app))
    .map((one) => ({ name: `${space}/${one.app}`, address: one.ip, port: 8080 }))
  const toOthers = [
    ...nodes.map(({ address }) => ({ name: 'nodes', address, port: 10_250 })),
    // Its Service would pick a server by chance.
    { name: 'the API servers', address: lab.nodes[0].address, port: 6443 },
    { name: 'kube-system/coredns', address: '10.43.0.10', port: 53 },
    { name: 'other machines', address: network.operator, port: outsidePort },
  ]
  const toNodePort = { name: 'a NodePort', address: lab.nodes[0].address, port: nodePort }
  const clients = [
    ...running
      .filter((one) => only?.includes(one.app) ?? /^(free|to)-/.test(one.app))
      .map((one) => ({
        ...one,
        name: `${space}/${one.app}`,
        // Each pair has one policy, so that it shows what that one does.
        servers: one.app.startsWith('free-')
          ? [...toPods, ...(one.node === 's3' ? [toNodePort] : [])]
          : [...toPods.filter(({ name }) => name.includes('/free-')), ...toOthers],
      })),
    ...(only ? [] : nodes).map(({ name }) => ({
      name: 'nodes',
      app: name,
      pod: null,
      node: name,
      servers: [...toPods, toNodePort],
    })),
  ]
  const all = await Promise.all(
    clients.map(async ({ name, app, pod, node, servers }) => {
      const others = servers.filter((one) => one.name !== name)
      const answers = await tryFrom(lab, node, pod, others)
      return others.map((one, at) => ({
        name: `${name} -> ${one.name}:${one.port}/tcp`,
        id: `${app} -> ${one.name === 'nodes' ? one.address : one.name.replace(`${space}/`, '')}`,
        works: answers[at],
      }))
    }),
  )
  return all.flat().toSorted((a, b) => (a.id < b.id ? -1 : 1))
}
