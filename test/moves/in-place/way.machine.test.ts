import { expect, test } from 'vitest'
import { describeOnNodes, makeCluster } from './support/cluster.ts'
import { startPod } from './support/pods.ts'
import { nodeState, podState } from './support/state.ts'
import { balance, carrier, open, proxy, service } from './support/traffic.ts'

const hostPort = 8000

/** `client` and `near` on the first node, `far` and `neighbour` on the second, and Services that lead to `far`. */
async function shop() {
  const cluster = await makeCluster()
  const [n0, n1] = cluster.nodes
  const [client, far] = await Promise.all([startPod(n0, 'client'), startPod(n1, 'far')])
  const [near, neighbour] = await Promise.all([startPod(n0, 'near', { hostPort }), startPod(n1, 'neighbour')])
  await proxy(cluster, far)
  const { outside } = cluster
  /** @param served the pod that new connections to the ClusterIP get */
  const openAll = (served) =>
    Promise.all([
      open(client, near),
      open(client, far),
      open(client, served, service.address, service.port),
      open(client, outside),
      open(client, n0),
      open(client, near, n0.address, hostPort),
      open(n0, near, near.address, 9090),
      open(outside, near, n0.address, hostPort),
      open(outside, far, n0.address, service.nodePort),
      open(outside, far, n1.address, service.nodePort),
      open(outside, far, n1.address, service.localNodePort),
    ])
  const carriers = () => Promise.all([carrier(client, near), carrier(client, far), carrier(far, client)])
  return { cluster, n0, n1, client, near, far, neighbour, openAll, carriers }
}
const useAll = (connections) => Promise.all(connections.map((connection) => connection.use()))
const addressesOfLoopback = async (node) => (await node.sh('ip -o address show lo')).match(/10\.[\d.]+/g) ?? []
const thrice = (network: string) => [network, network, network]

describeOnNodes('the way to Cilium and back', () => {
  test('to the trial: connections stay open, policies hold, and flannel gets its pods and nodes back as they were', async () => {
    const { cluster, client, near, far, neighbour, openAll, carriers } = await shop()
    const held = await openAll(far)
    const state = () => Promise.all([...[client, near, far].map(podState), ...cluster.nodes.map(nodeState)])
    const before = await state()

    await cluster.adopt()
    await balance(cluster, far, near)
    expect(await cluster.onAll((node) => node.agent.call('known'))).toEqual([
      { pods: ['client', 'near'], addresses: [client.address, near.address] },
      { pods: ['far', 'neighbour'], addresses: [far.address, neighbour.address] },
    ])
    expect(await carriers()).toEqual(thrice('flannel'))
    await useAll(held)
    // Cilium must know flannel's address as the node's own before the first packet with it comes.
    expect(await cluster.onAll(addressesOfLoopback)).toEqual([['10.42.0.0'], ['10.42.1.0']])

    await cluster.switchTo('cilium')
    await useAll(held)
    expect(await carriers()).toEqual(thrice('cilium'))
    held.push(...(await openAll(near)))
    // kube-proxy does not masquerade these. Opened on flannel, they would not survive the switch.
    for (const pod of [client, neighbour]) held.push(await open(pod, far, pod.node.address, service.localNodePort))

    await cluster.switchTo('flannel')
    await useAll(held)
    expect(await carriers()).toEqual(thrice('flannel'))

    await cluster.cleanUp()
    await useAll(held)
    await openAll(far)
    expect(await state()).toEqual(before)
  })

  test("flannel's address leaves the loopback only while the agent is down, and comes back with a rollback", async () => {
    const { cluster, n1 } = await shop()
    await cluster.adopt()
    await cluster.switchTo('cilium')
    await cluster.tellAll('commit')
    await n1.agent.stop()
    await expect.poll(() => cluster.onAll(addressesOfLoopback)).toEqual([['10.42.0.0'], []])
    await cluster.tellAll('uncommit')
    expect(await cluster.onAll(addressesOfLoopback)).toEqual([['10.42.0.0'], ['10.42.1.0']])
  })

  test("past the commit: connections stay open, and flannel takes over the pods that Cilium's plugin started", async () => {
    const { cluster, n0, n1, client, near, far, openAll, carriers } = await shop()
    const gone = await startPod(n0, 'gone')
    const held = await openAll(far)
    await cluster.adopt()
    await balance(cluster, far, near)
    await cluster.switchTo('cilium')
    await cluster.finish()
    await useAll(held)
    expect(await carriers()).toEqual(thrice('cilium'))
    // The test has written that file, as the step origin-kept does. It is not the program's to remove.
    expect((await nodeState(n1)).filter((line) => /cni-migrate|197/.test(line))).toEqual([
      '/var/lib/cni-migrate/origin.json',
    ])
    // Only the first node has masqueraded a connection to flannel's address.
    expect(await cluster.onAll(addressesOfLoopback)).toEqual([['10.42.0.0'], []])

    await gone.end()
    const native = await startPod(n0, 'native', { hostPort: 8001 })
    held.push(await open(far, native))
    await cluster.unfinish()
    expect(n0.leases()).toEqual([client.address, near.address, native.address].sort())
    await useAll(held)

    await cluster.switchTo('flannel')
    await useAll(held)
    expect([...(await carriers()), await carrier(client, native)]).toEqual([...thrice('flannel'), 'flannel'])

    // portmap has written a rule for a /32, which does not masquerade the pod's neighbours.
    await cluster.switchTo('cilium')
    await open(client, native, n0.address, 8001)
    await cluster.switchTo('flannel')

    await cluster.cleanUp()
    await useAll(held)
    await openAll(far)
    await open(native, client)
    await native.end()
    expect(n0.leases()).toEqual([client.address, near.address])
  })
})
