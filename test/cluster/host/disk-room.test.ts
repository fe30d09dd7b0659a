import { expect, test } from 'vitest'
import { roomLeft } from '../../../src/cluster/host/disk-room.ts'
import { disksHaveRoom } from '../../../src/moves/preflight/host-checks.ts'
import { foundBy } from '../../support/rules.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'

const GiB = 1024 ** 3

/** a1 has a disk of 29 GiB. */
function cluster(freeGiB: number, host: object = {}, kubeletArg = '') {
  const facts = structuredClone(someFacts())
  Object.assign(facts.nodes.a1.host, { disks: [{ path: '/', freeBytes: freeGiB * GiB, totalBytes: 29 * GiB }] }, host)
  const args = JSON.stringify(['agent', '--kubelet-arg', kubeletArg]).replaceAll('<', '\\u003c')
  facts.kube.nodes.find(({ name }) => name === 'a1').annotations['k3s.io/node-args'] = args
  return facts
}
const limits = (hard: string, soft = {}) => ({ eviction: { hard: { nodefs: hard, imagefs: hard }, soft } })

test("images that would take a disk below K3s' limit of 5 % block", () => {
  expect(foundBy(disksHaveRoom, cluster(2.25), someInventory)).toMatchObject([
    {
      level: 'blocks',
      detail: expect.stringContaining('Another 1485 MiB must stay free, or the kubelet evicts pods'),
      fix: 'free some space on /: 461 MiB or more',
    },
  ])
})

test.each([
  ["K3s' limit", cluster(2.8), 'fine'],
  ['a lower limit in a file', cluster(2.2, limits('500Mi')), 'fine'],
  ['a higher limit in a file', cluster(4, limits('3G')), 'blocks'],
  ['a soft limit', cluster(4, limits('5%', { nodefs: '15%' })), 'blocks'],
  ['a limit that is switched off', cluster(1.5, limits('100%')), 'fine'],
  [
    'a higher limit in a flag',
    cluster(4, limits('5%'), 'eviction-hard=memory.available<1Gi,nodefs.available<10%'),
    'blocks',
  ],
  ['a flag that leaves no limit for disks', cluster(1.5, limits('5%'), 'eviction-hard=memory.available<1Gi'), 'fine'],
])('pre-flight, with %s', (_, facts, level) => {
  expect(foundBy(disksHaveRoom, facts, someInventory)).toMatchObject([{ level }])
})

test('verify names a disk that is near the limit, and a /run that is filling up', () => {
  const run = (freeMiB: number) => ({ run: { path: '/run', freeBytes: freeMiB * 2 ** 20, totalBytes: 380 * 2 ** 20 } })
  expect(roomLeft(cluster(3, run(300)))).toMatchObject([{ level: 'fine' }])
  expect(roomLeft(cluster(2, run(60)))).toMatchObject([
    { level: 'warns', detail: '/ has 2048 MiB free. Below 1485 MiB, the kubelet evicts pods' },
    { level: 'warns', detail: expect.stringMatching(/^\/run has 60 MiB of 380 MiB free/) },
  ])
})
