import { expect, test } from 'vitest'
import { digest, programs } from '../../support/program.ts'
import { anyTime, describeOnNodes, eventually, twoPods } from './support/cluster.ts'
import { startPod } from './support/pods.ts'
import { balance, carrier, open, proxy, service } from './support/traffic.ts'

describeOnNodes('a slow node', () => {
  test('whose agent hangs hands its connections over in both directions, and goes back when its lease runs out', async () => {
    const { cluster, n0, n1, here, there } = await twoPods()
    const second = await startPod(n1, 'second')
    await proxy(cluster, there)
    await cluster.adopt()
    await balance(cluster, there, second)
    const ofFlannel = await open(here, there, service.address, service.port)
    const request = await cluster.request('cilium')
    await n0.agent.call('hang')
    await cluster.tellAll(...request)
    await ofFlannel.use()

    const ofCilium = await open(here, second, service.address, service.port)
    await cluster.tellAll('renew', { network: 'cilium', forMs: 2_000 })
    await eventually(cluster.networks).toEqual(['flannel', 'flannel'])
    for (const connection of [ofFlannel, ofCilium]) await connection.use()
    expect(await carrier(here, there)).toBe('flannel')
  })

  test('begins ahead of the moment, and neither the request nor the keeper switches before it', async () => {
    const { cluster, n0, here, there } = await twoPods()
    await cluster.adopt()
    await cluster.tellAll('get-ready')
    await n0.sh('echo 600000 > /run/cni-migrate-handover/ahead')
    const atMs = (await n0.uptimeMs()) + 500_000
    const notingGroup = ['sh', '-c', 'echo $$ > /run/request; exec "$@"', 'sh']
    const given = { network: 'cilium', atMs, forMs: 10_000, earlyMs: 600_000, lateMs: 3_000 }
    const request = n0.attempt(['propose', given], notingGroup)
    /** The programs with a thread that sleeps in the kernel until the moment. */
    const waiting = async () =>
      (await n0.sh('ps -eLo wchan:30,time,args')).match(/(?<=nanosleep .*\/data\/cni-migrate\/\S+ )\w+/g) ?? []
    await eventually(waiting).toContain('propose')
    expect(await carrier(here, there)).toBe('flannel')

    await n0.sh('kill -KILL -$(cat /run/request)')
    await request
    await eventually(waiting).toEqual(['keep'])
    expect([n0.network(), await carrier(here, there)]).toEqual(['flannel', 'flannel'])
  })

  test('waits for an API that takes longer than from one renewal to the next', async () => {
    const { cluster, n0 } = await twoPods()
    await cluster.standBy()
    // Without a lease, the node would follow a decision that it hears before the first renewal.
    const renew = () => n0.tell('renew', { network: 'flannel', forMs: 600_000 })
    await renew()
    await cluster.api.call('behave', { delayMs: 3_000 })
    await cluster.decide('cilium')
    await eventually(async () => {
      await renew()
      return n0.decision()
    }).toBe('cilium')
  })

  test('is not kept on Cilium beyond its lease by a request to go back later', async () => {
    const { cluster, n0 } = await twoPods()
    await cluster.adopt()
    await cluster.propose('cilium')
    await n0.sh('systemctl stop cni-migrate-handover.service')
    await n0.tell('renew', { network: 'cilium', forMs: 10_000 })
    const atMs = (await n0.uptimeMs()) + 59_000
    await n0.tell('propose', { network: 'flannel', atMs, forMs: 10_000, ...anyTime })
    expect([n0.network(), (await n0.uptimeMs()) < atMs]).toEqual(['flannel', true])
  })

  test("is sent the program with a request only if it has another release's", async () => {
    const { cluster, n0 } = await twoPods()
    await cluster.standBy()
    const inode = () => n0.sh(`stat -c %i ${programs}/${digest}*`)
    const first = await inode()
    await n0.tell('clock')
    expect(await inode()).toBe(first)
    await n0.sh(`cd ${programs}; mv ${digest} ${'0'.repeat(64)}`)
    await n0.tell('clock')
    expect(await inode()).not.toBe(first)
  })
})
