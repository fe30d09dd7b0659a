import { expect, test } from 'vitest'
import { exitCodes } from '../../src/base/errors.ts'
import { readJournal } from '../../src/engine/journal.ts'
import { lastVerdict } from '../../src/report/last-verdict.ts'
import { gateway } from './cluster/reach.ts'
import { frontPort } from './cluster/service-lb.ts'
import { journalBytes } from './operator/disk.ts'
import type { Site } from './owner/site.ts'
import { atMoments, flannelSite } from './sick/sites.ts'
import { moved, newAddress, shopOnFlannel } from './verdict/shop.ts'

const flow = 'other/client -> 10.77.0.0/24:8080/tcp'

const verdictOf = async ({ runs: [{ disk }] }: Site) =>
  lastVerdict(await readJournal({ name: 'journal', read: async () => journalBytes(disk) }))

async function worse(site: Site): Promise<string[]> {
  await site.type('verify')
  return site.verified.filter(({ level }) => level === 'blocks').map(({ detail }) => detail)
}

test('P32: values that cut pods off from the LAN stop their stage, unless the machine is down for everybody', async () => {
  const site = await moved(shopOnFlannel({ ipv4NativeRoutingCIDR: '10.0.0.0/8' }))
  const control = site.fork()
  expect(await site.exit('resume')).toEqual({ code: exitCodes.blocked, error: expect.stringContaining(flow) })
  expect(site.thrown.context.step).toMatch(/^settings/)
  expect(await verdictOf(site)).toMatchObject([{ heading: 'Broken', details: [expect.stringContaining(flow)] }])

  control.state.lan.isMachineOn = false
  expect(await control.type('resume')).toBeNull()
  expect(await verdictOf(control)).toMatchObject([
    { heading: 'Warnings', details: [expect.stringContaining('Egress policies in edge deny DNS')] },
    { heading: 'Not known', details: expect.arrayContaining([expect.stringContaining(flow)]) },
  ])
  expect(await worse(control)).toEqual([])
  expect(control.verified).toContainEqual(
    expect.objectContaining({ detail: expect.stringContaining(`moved to ${newAddress}`) }),
  )

  control.state.lan.cuts = [{ from: 'outside', to: newAddress }]
  expect(await worse(control)).toEqual([expect.stringContaining(`shop/front at ${newAddress}:${frontPort}`)])
  Object.assign(control.state.lan, { isMachineOn: true, cuts: [] })
  expect(await worse(control)).toEqual([expect.stringContaining(flow)])
})

test('P33: the first node gets its former values back if they break its path, and corrected values lead on', async () => {
  const site = shopOnFlannel({ ipv4NativeRoutingCIDR: '10.0.0.0/8' })
  site.inventory.canary = site.state.pods.find(({ name }) => name === 'client-1').node
  await moved(site)
  const { code, error } = await site.exit('resume')
  expect([code, error]).toEqual([exitCodes.blocked, expect.stringContaining(flow)])
  expect(error).toMatch(/The stage settings changes .*ipv4NativeRoutingCIDR.*\nOnly \w+ got .* works as before/)
  expect(await verdictOf(site)).not.toContainEqual(expect.objectContaining({ heading: 'Broken' }))
  expect(await worse(site)).toEqual([])

  site.inventory = { ...shopOnFlannel().inventory, digests: ['corrected'] }
  expect(await site.type('run')).toBeNull()
  expect((await site.plan()).plan.steps).toEqual([])
})

/** A later run has changed Cilium's values, and since then the pods of a1 have lost the gateway. */
async function cutAfterTwoRuns(): Promise<Site> {
  const site = flannelSite(1, false)
  expect(await site.type('run')).toBeNull()
  const wanted = { file: 'values.yaml', values: { envoy: { enabled: false } }, lines: {}, release: {} }
  site.inventory = { ...site.inventory, cilium: { ...site.inventory.cilium, wanted } }
  expect(await site.type('run')).toBeNull()
  expect(site.runs).toHaveLength(2)
  site.state.lan = { isMachineOn: false, lostShare: 0, cuts: [{ from: 'pods of a1', to: gateway }] }
  return site
}
const cut = await cutAfterTwoRuns()

/** @returns how long the rollback's check of the traffic took, and how the command ended */
async function checking(site: Site, meanwhile = (_process) => {}) {
  let beganMs = Number.NaN
  const begin = (process) => {
    beganMs = site.state.nowMs
    meanwhile(process)
  }
  atMoments(site.simulation, [['task.beforeUndo:traffic-way-back', begin]])
  return { ...(await site.exit('rollback')), tookMs: site.state.nowMs - beganMs }
}

test('a rollback whose verdict is bad says so within a minute, and the run before it can be rolled back', async () => {
  const site = cut.fork()
  const { code, error, tookMs } = await checking(site)
  expect([code, error]).toEqual([exitCodes.worse, expect.stringMatching(/every change is undone.*192.168.77.1:53/s)])
  expect(tookMs).toBeLessThan(60_000)
  expect(await verdictOf(site)).toMatchObject([{ heading: 'Broken' }])
  site.state.lan.cuts = []
  expect(await site.type('rollback --to flannel')).toBeNull()
  expect(site.state.cilium.release).toBeNull()
})

test('one Ctrl-C ends that check at once', async () => {
  const site = cut.fork()
  const { code, error, tookMs } = await checking(site, (process) =>
    site.simulation.wakeAfter(10_000, () => process.stop.abort()),
  )
  expect([code, error]).toEqual([exitCodes.stopped, expect.stringContaining('stopped while waiting')])
  expect(tookMs).toBeLessThan(10_500)
})
