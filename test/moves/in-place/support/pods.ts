/** Starts and ends pods as containerd does: it calls the CNI plugins, and caches their result. */
import { createHash, randomBytes, randomUUID } from 'node:crypto'
import { existsSync, lstatSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { waitingPlugin } from '../../../../src/cluster/values/values.ts'
import type { TestNode } from './node.ts'

const portmap = { type: 'portmap', capabilities: { portMappings: true } }
const networkOf = (type: string, more = []) => ({
  name: 'cbr0',
  cniVersion: '1.0.0',
  plugins: [{ type }, portmap, ...more],
})

function networkNow(node: TestNode) {
  const waits = lstatSync(node.path('/opt/cni/bin/cni-migrate'), { throwIfNoEntry: false })
  const dropIn = node.path('/etc/cni/net.d/cbr0/cni-migrate.conf')
  const added = existsSync(dropIn) ? [JSON.parse(readFileSync(dropIn, 'utf8'))] : []
  if (!node.hasFlannel) return networkOf('cilium-cni', [...(waits ? [waitingPlugin] : []), ...added])
  const ours = node.path('/var/lib/rancher/k3s/agent/etc/cni/net.d/00-cni-migrate.conflist')
  return existsSync(ours) ? JSON.parse(readFileSync(ours, 'utf8')) : networkOf('flannel')
}

/** @param before a command that runs each plugin */
export async function startPod(
  node: TestNode,
  name: string,
  { hostPort = 0, before = [], bandwidth = undefined, uid = randomUUID() } = {},
) {
  const id = randomBytes(32).toString('hex')
  const lxc = `lxc${createHash('sha256').update(`${id}:eth0`).digest('hex').slice(0, 12)}`
  const netns = `/run/netns/${name}`
  const cache = node.path(`/var/lib/cni/results/cbr0-${id}-eth0`)
  const cniArgs = Object.entries({
    IgnoreUnknown: '1',
    K8S_POD_NAMESPACE: 'shop',
    K8S_POD_NAME: name,
    K8S_POD_UID: uid,
  })
  const portMappings = hostPort ? ['tcp', 'udp'].map((protocol) => ({ hostPort, containerPort: 8080, protocol })) : []
  let result: object | undefined

  async function callPlugins(command: 'ADD' | 'DEL', before: string[] = []) {
    const { plugins, ...network } = networkNow(node)
    if (bandwidth && plugins[0].type === 'flannel') plugins.push({ type: 'bandwidth' })
    const folder = node.layout.pluginFolder
    const variables = [
      `CNI_COMMAND=${command}`,
      `CNI_CONTAINERID=${id}`,
      `CNI_NETNS=${netns}`,
      'CNI_IFNAME=eth0',
      `CNI_PATH=${folder}`,
    ]
    const args = `CNI_ARGS=${cniArgs.map((pair) => pair.join('=')).join(';')}`
    for (const plugin of command === 'ADD' ? plugins : plugins.toReversed()) {
      if (plugin.type === 'portmap' && !hostPort) continue
      const input = JSON.stringify({
        ...network,
        ...plugin,
        runtimeConfig: { portMappings, bandwidth },
        prevResult: result,
      })
      const program = `${plugin.onlyWaits ? '/opt/cni/bin' : folder}/${plugin.type}`
      const said = await node.must([...before, 'env', ...variables, args, program], input)
      if (command === 'ADD') result = JSON.parse(said)
    }
  }
  async function tearDown() {
    await callPlugins('DEL')
    rmSync(cache, { force: true })
    await node.sh(`ip netns delete ${name}`)
  }

  await node.sh(`ip netns add ${name} && ip -n ${name} link set lo up`)
  try {
    await callPlugins('ADD', before)
  } catch (error) {
    await tearDown()
    throw error
  }
  const cached = {
    kind: 'cniCacheV1',
    containerId: id,
    config: btoa(JSON.stringify(networkNow(node))),
    ifName: 'eth0',
    networkName: 'cbr0',
  }
  writeFileSync(cache, JSON.stringify({ ...cached, netns, cniArgs, capabilityArgs: { portMappings }, result }))

  let program: ReturnType<TestNode['start']> | undefined
  const pod = {
    name,
    id,
    uid,
    lxc,
    node,
    address: result.ips[0].address.split('/')[0],
    sh: (script: string) => node.must(['ip', 'netns', 'exec', name, 'sh', '-ec', script]),
    peer: () => (program ??= node.start('peer', [name], ['nsenter', `--net=${netns}`])),
    async end() {
      await (await program)?.stop()
      node.pods.splice(node.pods.indexOf(pod), 1)
      await tearDown()
    },
  }
  node.pods.push(pod)
  return pod
}
export type Pod = Awaited<ReturnType<typeof startPod>>
