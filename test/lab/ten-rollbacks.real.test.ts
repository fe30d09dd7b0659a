/** Ten rollbacks after a commit on a server and an agent, while pods with policies keep starting. The tests go in order. */
import { setTimeout as pause } from 'node:timers/promises'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { Attempt } from '../../bench/in-place/figures.ts'
import { newcomersCaged, whilePodsStart } from '../../bench/in-place/starting-pods.ts'
import { undoneAt, undoSpan } from '../../bench/in-place/steps.ts'
import { addWorkload, applyAndWait, fewestPods, fewestPolicies } from '../../bench/in-place/workload.ts'
import { exitCodes } from '../../src/base/errors.ts'
import { find, type Lab, list } from '../../src/lab/lab.ts'
import { namespace } from '../../src/lab/scenarios/manifests.ts'
import { type Operator, operatorOf } from './support/default-k3s/operator.ts'
import { avoidIpBlockFault, freshLab, takeDown } from './support/fresh-lab.ts'

/** REAL_LAB names a lab on flannel that stays afterwards. */
const { REAL_LAB } = process.env
const name = REAL_LAB ?? 'real-rollbacks'
const values = { envoy: { enabled: false }, hubble: { enabled: false }, l7Proxy: false, operator: { replicas: 1 } }
/** kube-router has needed this long for a new pod. */
const nearMs = 6_000

let lab: Lab
let operator: Operator
let nearSwitches = 0

beforeAll(async () => {
  const isThere = REAL_LAB !== undefined && list().some((one) => one.name === name && one.complete)
  const twin = { summary: 'no pods', minNodes: 2, workload: () => ({ pods: 0, objects: [namespace('empty')] }) }
  const disabled = ['traefik', 'metrics-server', 'local-storage'] as const
  lab = isThere ? find(name) : await freshLab({ name, servers: 1, agents: 1, disabled, twin, say: console.log })
  operator = await operatorOf(lab)
  if (!operator.hasInventory()) await operator.init({ podCidr: 'keep', values })
  avoidIpBlockFault({ ...lab, inventoryFile: operator.inventoryFile })
  await addWorkload(lab, fewestPods, fewestPolicies)
  await applyAndWait(lab, [newcomersCaged])
})
afterAll(async () => {
  if (REAL_LAB === undefined) await takeDown(name)
})

const answered = (attempts: readonly Attempt[]) => attempts.filter(({ answerMs }) => answerMs !== null)
const seconds = (ms: number) => `${(ms / 1000).toFixed(1)} s`

test('the control: on flannel alone, the probe gets into and out of new pods before kube-router has synced them', async () => {
  const { started } = await whilePodsStart(lab, () => pause(20_000))
  const through = started.map(({ forbidden }) => answered(forbidden).length).filter((count) => count > 0)
  console.log(`${through.length} of ${started.length} pods let forbidden connections through: ${through.join(', ')}`)
  expect(through).not.toEqual([])
})

/** The first and the last go from the end of the move to flannel alone. The others keep Cilium installed, which saves minutes. */
const cycles = Array.from({ length: 10 }, (_, at) => ({
  number: at + 1,
  command: at < 2 ? 'run' : 'resume',
  isWhole: at === 0 || at === 9,
}))

test.each(cycles)('rollback $number opens nothing', async ({ number, command, isWhole }) => {
  const movedMs = Date.now()
  if (isWhole) await operator.must(command, '--yes')
  else await operator.ends(exitCodes.stopped, [command, '--until', 'flannel-rules', '--yes'])
  const back = isWhole ? [] : ['--to', 'before-switch']
  const beganMs = Date.now()
  const { started, lasting } = await whilePodsStart(lab, () => operator.must('rollback', ...back, '--yes'))
  const [switchMs = Number.NaN, switchedMs = Number.NaN] = undoSpan(operator, 'switch', beganMs) ?? []
  // Later pods start as they did before the move, which the control shows.
  const untilMs = Math.min(undoSpan(operator, 'adopt', beganMs)?.[0] ?? Number.POSITIVE_INFINITY, switchMs + 60_000)
  const covered = started.filter(({ bornMs }) => bornMs < untilMs)
  const near = covered.filter(({ bornMs }) => bornMs > switchMs - nearMs && bornMs < switchedMs + nearMs)
  const forbidden = [
    ...covered.map((pod) => ({
      name: `${pod.name}, started at ${seconds(pod.bornMs - switchMs)}`,
      attempts: pod.forbidden,
    })),
    ...lasting.filter(({ kind }) => kind === 'forbidden'),
  ]
  const allowed = lasting.filter(({ kind }) => kind !== 'forbidden')
  const count = (paths: readonly { attempts: Attempt[] }[]) => paths.flatMap(({ attempts }) => attempts).length
  const told = (path: string, { startMs }: Attempt) =>
    `${path}: at ${seconds(startMs - switchMs)}, in ${undoneAt(operator, startMs) ?? 'no step'}`
  const through = forbidden.flatMap((path) => answered(path.attempts).map((one) => told(path.name, one)))
  const lost = allowed.flatMap((path) =>
    path.attempts.filter(({ answerMs }) => answerMs === null).map((one) => told(path.name, one)),
  )
  console.log(
    [
      `${number}: move ${seconds(beganMs - movedMs)}, rollback ${seconds(Date.now() - beganMs)}, its switch ${seconds(switchedMs - switchMs)}`,
      `${covered.length} pods, of which these started near the switch: ${near.map(({ bornMs }) => seconds(bornMs - switchMs)).join(', ')}`,
      `${through.length} of ${count(forbidden)} forbidden connections got through, and ${lost.length} of ${count(allowed)} allowed ones failed`,
      ...lost.slice(0, 60),
    ].join('\n'),
  )
  nearSwitches += near.filter(({ wasReached }) => wasReached).length
  expect(switchMs).not.toBeNaN()
  expect(through).toEqual([])
  expect(allowed.filter(({ attempts }) => answered(attempts.slice(-5)).length === 0)).toEqual([])
})

test('pods have started near these switches, and worked', () => {
  expect(nearSwitches).toBeGreaterThanOrEqual(cycles.length)
})
