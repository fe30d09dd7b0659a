import { randomUUID } from 'node:crypto'
import { expect, test } from 'vitest'
import { describeOnNodes, eventually, twoPods } from './support/cluster.ts'
import { startPod } from './support/pods.ts'
import { carrier, open } from './support/traffic.ts'

/** Flannel's IPAM and the agent know these pods of the node, and no other. */
async function expectOnly(node, ...pods) {
  const addresses = pods.map(({ address }) => address).sort()
  expect(node.leases()).toEqual(addresses)
  expect(await node.agent.call('known')).toEqual({ pods: pods.map(({ name }) => name).sort(), addresses })
}

describeOnNodes('pods that start and end during the handover', () => {
  test('get the network of the others, also in the moment of a switch, and leave nothing behind', async () => {
    const { cluster, n0, here, there } = await twoPods()
    await cluster.adopt()
    const early = await startPod(n0, 'early')
    await expectOnly(n0, here, early)
    expect(await carrier(there, early)).toBe('flannel')

    const request = await cluster.request('cilium')
    const [first, second] = await Promise.all([
      startPod(n0, 'first'),
      startPod(n0, 'second'),
      early.end(),
      cluster.tellAll(...request),
    ])
    const late = await startPod(n0, 'late')
    // A node that names another network refuses to renew its lease.
    expect((await n0.sh('cat /run/cni-migrate-handover/network')).trim()).toBe('cilium')
    const carriers = () => Promise.all([first, second, late].map((pod) => carrier(pod, there)))
    await expectOnly(n0, here, first, second, late)
    expect(await carriers()).toEqual(['cilium', 'cilium', 'cilium'])
    expect(await late.sh('ip -br -4 address show eth0')).toContain(`${late.address}/32`)
    const hasSubnet = async () => /^10\S+\/24 dev eth0/m.test(await late.sh('ip route'))
    expect(await hasSubnet()).toBe(false)

    await cluster.switchTo('flannel')
    await eventually(hasSubnet).toBe(true)
    expect(await carriers()).toEqual(['flannel', 'flannel', 'flannel'])
    await Promise.all([first.end(), second.end()])
    await expectOnly(n0, here, late)

    await cluster.tellAll('release')
    await open(await startPod(n0, 'afterwards'), late)
    expect(await n0.agent.call('known')).toEqual({ pods: [], addresses: [] })
  })

  test('without the agent they start on flannel, and wait for it on Cilium', async () => {
    const { cluster, n0, here, there } = await twoPods()
    await cluster.adopt()
    await n0.agent.stop()
    const unknown = await startPod(n0, 'unknown')
    await here.end()
    expect(await carrier(there, unknown)).toBe('flannel')
    await expect(n0.tell('get-ready')).rejects.toThrow('the agent does not')

    await n0.startAgent()
    await cluster.switchTo('cilium')
    await expectOnly(n0, unknown)
    expect(await carrier(there, unknown)).toBe('cilium')

    await n0.agent.stop()
    const starting = startPod(n0, 'patient')
    await eventually(() => n0.sh('grep -lsx cni-migrate /proc/[0-9]*/comm || :')).not.toBe('')
    await n0.startAgent()
    expect(await carrier(there, await starting)).toBe('cilium')
  })

  test('one that the agent has not seen in the API waits for that, in the trial and in the commit', async () => {
    const { cluster, n0, there } = await twoPods()
    await cluster.adopt()
    await cluster.switchTo('cilium')
    async function expectHeld(name: string) {
      await n0.agent.call('lag', true)
      const starting = startPod(n0, name)
      await eventually(async () => (await n0.agent.call('known')).pods).toContain(name)
      // Another pod starts and ends meanwhile, which takes longer than the rest of this one's start.
      const other = startPod(cluster.nodes[1], `beside-${name}`).then((pod) => pod.end())
      expect(await Promise.race([starting.then(() => 'started'), other.then(() => 'held')])).toBe('held')
      await n0.agent.call('lag', false)
      const pod = await starting
      expect(await carrier(there, pod)).toBe('cilium')
      await pod.end()
    }
    await expectHeld('in-trial')
    await cluster.tellAll('commit')
    await cluster.onAll((node) => node.setFlannel(false))
    await expectHeld('in-commit')
    await n0.sh(`echo '"cni-migrate"' >/etc/cni/net.d/05-cilium.conflist`)
    await expect(n0.tell(...n0.commands.standDown('cilium'))).rejects.toThrow('still names our plugin')
    await n0.sh(': >/etc/cni/net.d/05-cilium.conflist')
    await cluster.standDown('cilium')
    expect(await n0.sh('ls /opt/cni/bin')).not.toContain('cni-migrate')
  })

  test('in a hold, one starts when it is released or the hold has ended', async () => {
    const { cluster, n0, n1 } = await twoPods()
    await cluster.adopt()
    await cluster.switchTo('cilium')
    await cluster.tellAll('commit')
    const hold = async (released = [], forMs = 600_000) =>
      (await n0.tell('hold', { forMs, waitMs: 0, released })).waiting.map(({ address }) => address)
    async function expectHeld(name: string, release) {
      await hold()
      const starting = startPod(n0, name)
      await eventually(() => hold()).toHaveLength(1)
      const addresses = await hold(['10.42.0.250'])
      const identities = await cluster.tellAll('identify', { addresses })
      expect(identities).toEqual([[1000], [0]].map((identities) => ({ isBuilt: true, identities })))
      const other = startPod(n1, `beside-${name}`).then((pod) => pod.end())
      expect(await Promise.race([starting.then(() => 'started'), other.then(() => 'held')])).toBe('held')
      await release(addresses)
      expect([(await starting).address]).toEqual(addresses)
      expect(await hold()).toEqual([])
    }
    await expectHeld('with-flannel', hold)
    await cluster.onAll((node) => node.setFlannel(false))
    await expectHeld('without-flannel', hold)
    await expectHeld('left-alone', () => hold([], 0))
    await n1.agent.stop()
    expect(await n1.tell('identify', { addresses: [] })).toMatchObject({ isBuilt: false })
    await cluster.standDown('cilium')
    expect(await n0.sh('ls -A /etc/cni/net.d')).toBe('05-cilium.conflist')
  })

  test('a request to hold waits for a pod or for the next request, and the node measures the wait', async () => {
    const { cluster, n0 } = await twoPods()
    await cluster.adopt()
    await cluster.switchTo('cilium')
    await cluster.tellAll('commit')
    const hold = (waitMs: number, released = []) => n0.tell('hold', { forMs: 600_000, waitMs, released })
    const holder = () => n0.sh('cat /run/cni-migrate-handover/holder')
    await hold(0)
    const first = await holder()
    const idle = hold(600_000)
    await eventually(holder).not.toBe(first)
    const asking = hold(600_000)
    expect(await idle).toEqual({ waiting: [], longestWaitMs: 0 })

    const beganMs = performance.now()
    const starting = startPod(n0, 'new')
    const { waiting } = await asking
    expect(waiting).toEqual([{ address: expect.any(String), namespace: 'shop' }])
    await eventually(async () => (await hold(0)).longestWaitMs).toBeGreaterThan(2_000)
    await hold(0, [waiting[0].address])
    await starting
    const { longestWaitMs } = await hold(0)
    expect(longestWaitMs).toBeGreaterThan(2_000)
    // The node's clocks count in steps of 10 ms.
    expect(longestWaitMs).toBeLessThan(performance.now() - beganMs + 30)
    expect(await hold(0)).toEqual({ waiting: [], longestWaitMs: 0 })

    const filters = () => n0.sh('tc filter show dev lo egress')
    expect(await filters()).toContain('pref 197')
    await cluster.tellAll('uncommit')
    expect(await filters()).toBe('')
  })

  test('a held pod makes way when containerd must read a new configuration, and its wait goes on', async () => {
    const { cluster, n0 } = await twoPods()
    await cluster.adopt()
    await cluster.switchTo('cilium')
    await cluster.tellAll('commit')
    await cluster.onAll((node) => node.setFlannel(false))
    const hold = (waitMs: number, released = []) => n0.tell('hold', { forMs: 600_000, waitMs, released })
    await hold(0)
    const uid = randomUUID()
    const first = expect(startPod(n0, 'new', { uid })).rejects.toThrow('containerd must first read its new CNI')
    await hold(600_000)
    await n0.sh('echo >>/etc/cni/net.d/05-cilium.conflist')
    await first

    const second = startPod(n0, 'new', { uid })
    const { waiting, longestWaitMs } = await hold(600_000)
    expect(longestWaitMs).toBeGreaterThan(15_000)
    await hold(0, [waiting[0].address])
    expect((await second).address).toBe(waiting[0].address)
  })

  test('one that the agent refuses starts on flannel and holds the switch up, and does not start on Cilium', async () => {
    const { cluster, n0, here, there } = await twoPods()
    await cluster.adopt()
    await n0.agent.call('refuse', 'refused')
    const refused = await startPod(n0, 'refused')
    expect(await carrier(there, refused)).toBe('flannel')
    await expect(n0.tell('get-ready')).rejects.toThrow('shop/refused: the agent refuses the endpoint')
    await refused.end()
    await expectOnly(n0, here)

    await cluster.switchTo('cilium')
    await expect(startPod(n0, 'refused')).rejects.toThrow('"msg": "cni-migrate: the agent refuses the endpoint')
    await expectOnly(n0, here)
  })

  test("after the commit they get no address that Cilium's plugin has given out", async () => {
    const { cluster, n0, here, there } = await twoPods()
    await cluster.adopt()
    await cluster.switchTo('cilium')
    await cluster.finish()
    const native = await startPod(n0, 'native')
    await cluster.standBy('cilium')
    await cluster.plugIn()
    await n0.setFlannel(true)
    // host-local goes on from the address that it gave out last.
    const previous = native.address.replace(/\d+$/, (last) => `${last - 1}`)
    await n0.sh(`printf ${previous} > /var/lib/cni/networks/cbr0/last_reserved_ip.0`)
    const next = await startPod(n0, 'next')
    await expectOnly(n0, here, native, next)
    expect(await carrier(there, next)).toBe('cilium')
  })
})
