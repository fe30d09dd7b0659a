import { expect, test } from 'vitest'
import { anyTime, describeOnNodes, eventually, twoPods } from './support/cluster.ts'
import { atEachChange, isKilled, killerAt } from './support/kills.ts'
import { startPod } from './support/pods.ts'
import { nodeState, podState } from './support/state.ts'
import { carrier, open, proxy, service } from './support/traffic.ts'

/** An address that was reserved just before a kill stays so until the agent restarts. Its next pod gets it all the same. */
const endpoints = async (node) => (await node.agent.call('known')).pods

describeOnNodes('killed before each of its changes', () => {
  test('adopt and release leave the pod connected, and either of them finishes', async () => {
    const { cluster, n0, here, there } = await twoPods()
    await cluster.installCilium()
    const held = await open(there, here)
    const state = () => Promise.all([podState(here), endpoints(n0)])
    const flannels = await state()
    await n0.tell('adopt')
    const adopted = await state()
    const ends = { adopt: adopted, release: flannels }
    const finish = async (command: 'adopt' | 'release') => {
      await n0.tell(command)
      expect(await state()).toEqual(ends[command])
    }
    const cutShort = async (command: string, change: number) => {
      const wasKilled = await isKilled(n0, [command], change)
      await held.use()
      return wasKilled
    }

    const kills = await atEachChange(n0, async (change) => {
      const wasReleaseKilled = await cutShort('release', change)
      await finish('release')
      const wasAdoptKilled = await cutShort('adopt', change)
      await finish('release')
      await cutShort('adopt', change)
      await finish('adopt')
      await cutShort('release', change)
      await finish('adopt')
      return wasReleaseKilled || wasAdoptKilled
    })
    expect(kills).toBeGreaterThan(5)
  })

  test('a switch is finished by the keeper or by the same request, and connections stay open', async () => {
    const { cluster, n0, n1, here, there } = await twoPods()
    await proxy(cluster, there)
    await cluster.adopt()
    await cluster.tellAll('get-ready')
    const { outside } = cluster
    const held = await Promise.all([open(here, there), open(outside, there, n0.address, service.nodePort)])
    const flannels = await nodeState(n0)
    const requestNow = async (node, network: string) => [
      'propose',
      { network, atMs: await node.uptimeMs(), forMs: 600_000, ...anyTime },
    ]
    const switchNode = async (node, network: string) => node.tell(...(await requestNow(node, network)))

    const kills = await atEachChange(n0, async (change) => {
      await switchNode(n1, 'cilium')
      const wasKilledThere = await isKilled(n0, await requestNow(n0, 'cilium'), change)
      // The first change is the note of the request. Without it, the keeper knows of none.
      if (change === 1) await switchNode(n0, 'cilium')
      await eventually(n0.network).toBe('cilium')
      for (const connection of held) await connection.use()
      const fresh = await open(here, there)

      await switchNode(n1, 'flannel')
      const wasKilledBack = await isKilled(n0, await requestNow(n0, 'flannel'), change)
      await switchNode(n0, 'flannel')
      for (const connection of [...held, fresh]) await connection.use()
      // If the killed request has noted its network, the keeper removes the trial's rules.
      await eventually(() => nodeState(n0)).toEqual(flannels)
      return wasKilledThere || wasKilledBack
    })
    expect(kills).toBeGreaterThan(8)
  })

  test('the CNI plugin leaves nothing that the end of the pod does not remove', async () => {
    const { cluster, n0, there } = await twoPods()
    await cluster.adopt()
    await cluster.switchTo('cilium')
    const state = () => Promise.all([nodeState(n0), n0.leases(), endpoints(n0)])
    const before = await state()

    const kills = await atEachChange(n0, async (change) => {
      const pod = await startPod(n0, 'new', { before: killerAt(n0, change) }).catch((error) => {
        expect(error.message).toContain('ended with SIGKILL')
      })
      if (pod) expect(await carrier(there, pod)).toBe('cilium')
      else expect(await state()).toEqual(before)
      return !pod
    })
    expect(kills).toBeGreaterThan(5)
  })

  test('stand-by and stand-down finish when they are repeated, and stand-down undoes half a stand-by', async () => {
    const { n0, here, there } = await twoPods()
    const held = await open(there, here)
    const [standBy, standDown] = [n0.commands.standBy('flannel'), n0.commands.standDown('flannel')]
    const flannels = await nodeState(n0)
    await n0.tell(...standBy)
    const standingBy = await nodeState(n0)

    const kills = await atEachChange(n0, async (change) => {
      const wasDownKilled = await isKilled(n0, standDown, change)
      await held.use()
      await n0.tell(...standDown)
      expect(await nodeState(n0)).toEqual(flannels)
      const wasByKilled = await isKilled(n0, standBy, change)
      await held.use()
      await n0.tell(...standDown)
      expect(await nodeState(n0)).toEqual(flannels)
      await isKilled(n0, standBy, change)
      await n0.tell(...standBy)
      expect(await nodeState(n0)).toEqual(standingBy)
      return wasDownKilled || wasByKilled
    })
    expect(kills).toBeGreaterThan(5)
  }, 600_000)
})
