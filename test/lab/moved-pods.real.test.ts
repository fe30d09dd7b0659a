import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { listPods } from '../../bench/in-place/api.ts'
import { observe } from '../../bench/in-place/observe.ts'
import { addWorkload, space } from '../../bench/in-place/workload.ts'
import { exitCodes } from '../../src/base/errors.ts'
import { find, type Lab, list } from '../../src/lab/lab.ts'
import { checkOut } from '../support/earlier-release.ts'
import { frontDoors } from './support/default-k3s/front-door.ts'
import { type Operator, operatorOf } from './support/default-k3s/operator.ts'
import { kubectl } from './support/default-k3s/ways.ts'
import { editInventory } from './support/edit-inventory.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { differences, likenessOf } from './support/pod-likeness.ts'

// A moved pod beside one that Cilium started, and both after the rollback beside flannel's own.
const { REAL_LAB } = process.env
const name = REAL_LAB ?? 'real-moved-pods'
let lab: Lab
let operator: Operator

beforeAll(async () => {
  const isThere = REAL_LAB !== undefined && list().some((one) => one.name === name && one.complete)
  lab = isThere
    ? find(name)
    : await freshLab({ name, servers: 1, agents: 1, twin: await frontDoors(), say: console.log })
  await addWorkload(lab, 16)
  operator = await operatorOf(lab)
  if (!operator.hasInventory()) await operator.init({ podCidr: 'keep' })
})
afterAll(() => (REAL_LAB === undefined ? takeDown(name) : undefined))

const nearPods = async () => ((await listPods(lab))?.items ?? []).filter(({ app }) => app === 'near')

async function expectUndisturbed(work: () => Promise<unknown>): Promise<void> {
  const { pods, held, forbidden } = await observe(lab, work)
  expect([...pods.restarted, ...pods.replaced, ...pods.addressChanged]).toEqual([])
  expect(held.flatMap(({ lost }) => lost)).toEqual([])
  expect(forbidden.filter(({ gotThrough }) => gotThrough > 0)).toEqual([])
}

/** docs/after-the-move.md#moved-pods says why each stays. */
const stays = [
  'pod.addresses',
  'pod.link.txqlen',
  'pod.sysctl.net.ipv4.tcp_mtu_probing',
  'pod.sysctl.net.ipv4.conf.eth0.arp_notify',
  'pod.sysctl.net.ipv6.conf.eth0.accept_dad',
  'node.sysctl.net.ipv6.conf.LINK.accept_ra',
]
const unexplained = (found: object, ...more: string[]) =>
  Object.entries(found).filter(([key]) => ![...stays, ...more].includes(key))

test("pods that 0.6.0 moved are repaired to be as Cilium's own, and the rollback makes both flannel's", async () => {
  const [moved] = await nearPods()
  const flannels = await likenessOf(lab, moved)
  const earlier = await operatorOf(lab, join(await checkOut('19fe9a13'), 'src/cli/main.js'))
  // That release does not know the key.
  editInventory(operator, (inventory) => inventory.delete('flows'))
  await earlier.must('run', '--yes')

  expect(await operator.ends(exitCodes.worse, ['verify'])).toContain('migrate run --runbook after-update')
  expect(await operator.must('plan')).toContain('migrate plan --runbook after-update')
  await expectUndisturbed(() => operator.must('run', '--runbook', 'after-update', '--yes'))
  expect(await operator.must('plan')).not.toContain('after-update')

  await kubectl(lab, `-n ${space} scale deployment near --replicas=2`)
  await kubectl(lab, `-n ${space} rollout status deployment near --timeout=120s`)
  const started = (await nearPods()).find(({ uid }) => uid !== moved.uid)
  const onCilium = differences(await likenessOf(lab, moved), await likenessOf(lab, started))
  // Before 1.19.5, only the moved pod has the altname.
  expect.soft(unexplained(onCilium, 'pod.link.altnames', 'node.link.ifalias', 'node.qdiscs')).toEqual([])

  // It tries the traffic that worked before the repair, and only the probe serves the workload's ports.
  await expectUndisturbed(() => operator.must('rollback', '--yes'))
  await operator.must('rollback', '--to', 'flannel', '--yes')
  // The kernel sets it when a link gets a qdisc.
  const queueLength = 'node.link.txqlen'
  expect.soft(Object.keys(differences(await likenessOf(lab, moved), flannels))).toEqual([queueLength])
  const onFlannel = differences(await likenessOf(lab, started), flannels)
  expect.soft(unexplained(onFlannel, queueLength)).toEqual([])
})
