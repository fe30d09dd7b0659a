/**
 * Plays the same scenarios to the real keeper and to the simulator's, and compares them after every act.
 * A switch must not come before its moment, and must have come once the keeper has had a round after it. So a busy machine
 * only slows the test. The one request that must be quick has over 10 s: see `backAfterLease`.
 */
import { expect, test } from 'vitest'
import type { Network } from '../../../src/moves/in-place/facts.ts'
import { describeOnNodes, eventually } from './support/cluster.ts'
import { type Keeper, realKeeper, simulatedKeeper } from './support/keepers.ts'

/** `seen` is compared. `momentMs`: the uptime before which the act's last switch must not come. */
type Act = (keeper: Keeper) => Promise<{ seen?: unknown; momentMs?: number }>
/** Each act has a title, and the network that carries the node after it. */
type Scenario = [title: string, act: Act, network: Network][]

/** Longer than the test may take. */
const longMs = 600_000
const shortMs = 4_000

const decisionOf = async (keeper: Keeper) => (await keeper.read()).decision

type Words = [name: string, given?: object]
const send = (keeper: Keeper, ...[name, given = {}]: Words) => keeper.send(name, given)
const clock = async (keeper: Keeper) => JSON.parse((await send(keeper, 'clock')()).stdout).uptimeMs
const proposal = (network: Network, atMs: number, forMs: number, earlyMs: number, lateMs: number): Words => [
  'propose',
  { network, atMs, forMs, earlyMs, lateMs },
]

async function answer(keeper: Keeper, ...words: Words) {
  const { code, stderr } = await send(keeper, ...words)()
  return code === 0 ? 'done' : `refused: ${stderr.trim()}`
}

const request =
  (...words: Words): Act =>
  async (keeper) => ({ seen: await answer(keeper, ...words) })

/** `inMs`: from the node's clock to the moment. A request that was delayed has a moment in the past. */
const propose =
  (network: Network, inMs: number, { leaseMs = longMs, earlyMs = 60_000, lateMs = 60_000, times = 1 } = {}): Act =>
  async (keeper) => {
    const atMs = (await clock(keeper)) + inMs
    const answers = []
    while (answers.length < times)
      answers.push(await answer(keeper, ...proposal(network, atMs, leaseMs, earlyMs, lateMs)))
    return { seen: { answers, isMomentOver: keeper.uptimeMs() >= atMs }, momentMs: atMs }
  }

const renew =
  (network: Network, leaseMs: number): Act =>
  async (keeper) => {
    const momentMs = keeper.uptimeMs()
    return { seen: await answer(keeper, 'renew', { network, forMs: leaseMs }), momentMs }
  }

/** No renewal arrives after the act, which gives a lease of `shortMs`. */
const runsOut =
  (act: Act): Act =>
  async (keeper) => {
    const { seen, momentMs } = await act(keeper)
    await keeper.sleep(shortMs)
    return { seen, momentMs: momentMs + shortMs }
  }

/** The lease is the longest that a run gives, and the request back names a moment long after its end. */
const backAfterLease: Act = async (keeper) => {
  const { momentMs } = await renew('cilium', 13_000)(keeper)
  const { seen } = await propose('flannel', 100_000, { earlyMs: longMs })(keeper)
  return { seen, momentMs: momentMs + 13_000 }
}

/** Sends a request while one for flannel waits for its moment. That one has arrived when the node's decision is flannel. */
const behindRequestBack =
  (wordsOf: (atMs: number) => Words): Act =>
  async (keeper) => {
    const atMs = (await clock(keeper)) + 4_000
    const ending = send(keeper, ...proposal('flannel', atMs, longMs, 60_000, 60_000))
    await eventually(() => decisionOf(keeper)).toBe('flannel')
    const seen = { answer: await answer(keeper, ...wordsOf(atMs)), isMomentOver: keeper.uptimeMs() >= atMs }
    return { seen: { ...seen, code: (await ending()).code }, momentMs: atMs }
  }

const ask: Act = async (keeper) => {
  const { code, stdout } = await send(keeper, 'ask')()
  return { seen: code === 0 ? stdout.trim() : 'no answer' }
}

const quietly =
  (change: (keeper: Keeper) => Promise<void>): Act =>
  (keeper) =>
    change(keeper).then(() => ({}))
const api = (network: string | null) => quietly((keeper) => keeper.setApi(network))
const cable = (isIn: boolean) => quietly((keeper) => keeper.setCable(isIn))
const boot: Act = async (keeper) => ({ seen: await keeper.boot(keeper.read) })
const ciliumFiles = quietly((keeper) =>
  keeper.putFiles([
    '/etc/cni/net.d/05-cilium.conflist',
    ...['cilium-cni', 'loopback', 'portmap'].map((name) => `/opt/cni/bin/${name}`),
  ]),
)

const scenarios: Record<string, Scenario> = {
  'early and late requests': [
    ['Cilium, too late', propose('cilium', -3_000, { lateMs: 3_000 }), 'flannel'],
    ['Cilium, too early', propose('cilium', longMs), 'flannel'],
    ['Cilium, early', propose('cilium', 3_000), 'cilium'],
    ['flannel, early', propose('flannel', 3_000), 'flannel'],
    ['Cilium, late, and again as the answer is lost', propose('cilium', -2_000, { times: 2 }), 'cilium'],
    ['flannel, too late', propose('flannel', -3_000, { lateMs: 3_000 }), 'flannel'],
    ['Cilium', propose('cilium', 0), 'cilium'],
    ['flannel, too early', propose('flannel', longMs), 'flannel'],
    ['Cilium again', propose('cilium', 0), 'cilium'],
    ['flannel, without a moment', request(...proposal('flannel', 0, longMs, 0, 3_000)), 'flannel'],
  ],
  leases: [
    ['a request without renewal', runsOut(propose('cilium', 1_000, { leaseMs: shortMs })), 'flannel'],
    ['a renewal after that', renew('cilium', longMs), 'flannel'],
    ['a request whose lease ended on the way', propose('cilium', -5_000, { leaseMs: shortMs }), 'flannel'],
    ['Cilium', propose('cilium', 0), 'cilium'],
    ['a renewal of the other network', renew('flannel', 0), 'cilium'],
    ['the keeper restarts', request('take-over', { pluginFolder: '/var/lib/rancher/k3s/data/cni' }), 'cilium'],
    ['a last renewal', runsOut(renew('cilium', shortMs)), 'flannel'],
  ],
  'a request back and the lease': [
    ['Cilium', propose('cilium', 0), 'cilium'],
    ['flannel, after the end of the lease', backAfterLease, 'flannel'],
    ['the API says Cilium', api('cilium'), 'flannel'],
    ['a last renewal', runsOut(renew('flannel', shortMs)), 'cilium'],
  ],
  'requests that meet': [
    ['the API says Cilium', api('cilium'), 'cilium'],
    ['it is down', api(null), 'cilium'],
    ['a renewal waits its turn', behindRequestBack(() => ['renew', { network: 'cilium', forMs: longMs }]), 'flannel'],
    ['the API says Cilium again', api('cilium'), 'flannel'],
    ['it is down again', api(null), 'flannel'],
    [
      'a request gets late as it waits',
      behindRequestBack((atMs) => proposal('cilium', atMs - 3_000, longMs, 60_000, 3_000)),
      'flannel',
    ],
  ],
  'the API': [
    ['it says Cilium', api('cilium'), 'cilium'],
    ['the node is asked', ask, 'cilium'],
    ['it names no network', api('calico'), 'cilium'],
    ['the node is asked again', ask, 'cilium'],
    ['it is down', api(null), 'cilium'],
    ['flannel, without renewal', propose('flannel', 0, { leaseMs: 0 }), 'flannel'],
    ['it is back, and says Cilium', api('cilium'), 'cilium'],
    ['it says flannel', api('flannel'), 'flannel'],
  ],
  'an API that refuses the record of a rollback': [
    ['it says Cilium', api('cilium'), 'cilium'],
    ['the node is told to stay', request('stay'), 'flannel'],
    ['a last renewal', runsOut(renew('flannel', shortMs)), 'flannel'],
    ['a boot', boot, 'flannel'],
  ],
  'a node that is cut off': [
    ['Cilium', propose('cilium', 0), 'cilium'],
    ['the cable is pulled', cable(false), 'cilium'],
    ['the API says Cilium', api('cilium'), 'cilium'],
    ['a last renewal', runsOut(renew('cilium', shortMs)), 'flannel'],
    ['the cable is back', cable(true), 'cilium'],
  ],
  boots: [
    ['Cilium', propose('cilium', 0), 'cilium'],
    ['a boot ends the lease', boot, 'flannel'],
    ['Cilium again', propose('cilium', 0), 'cilium'],
    ['the API confirms it', api('cilium'), 'cilium'],
    ['the lease ends', renew('cilium', 0), 'cilium'],
    ['a boot keeps the decision', boot, 'cilium'],
  ],
  'the commit': [
    ["without Cilium's files", request('commit'), 'flannel'],
    ['the files come', ciliumFiles, 'flannel'],
    ['on flannel', request('commit'), 'flannel'],
    ['Cilium', propose('cilium', 0), 'cilium'],
    ['on Cilium', request('commit'), 'cilium'],
    ['the lease ends', renew('cilium', 0), 'cilium'],
    ['a delayed request back', request(...proposal('flannel', 0, longMs, 0, 3_000)), 'cilium'],
    ['a boot', boot, 'cilium'],
    ['it is undone', request('uncommit'), 'flannel'],
  ],
}

/** @param heard waits until the keeper has read the API */
async function outcomeOf(keeper: Keeper, act: Act, heard = async () => {}) {
  const beganMs = keeper.uptimeMs()
  const { seen, momentMs = beganMs } = await act(keeper)
  await heard()
  await keeper.round()
  const standing = await keeper.read()
  const switchedMs = keeper.switchedMs()
  return { seen, isBeforeMoment: switchedMs > beganMs && switchedMs < momentMs, ...standing }
}

async function compare(real: Keeper, simulated: Keeper, act: Act, network: Network) {
  const expected = await outcomeOf(simulated, act)
  // On a busy machine the real keeper gives a request up, and is more patient in its next round.
  const heard = () => eventually(() => decisionOf(real)).toBe(expected.decision)
  expect(await outcomeOf(real, act, heard), "the simulator's is the expected").toEqual(expected)
  expect(expected).toMatchObject({ keeperRuns: true, network })
}

async function play(name: string, scenario: Scenario) {
  const [{ keeper: real, standBy }, simulated] = [await realKeeper(), simulatedKeeper()]
  const whole: Scenario = [['stand by', request(...standBy('flannel')), 'flannel'], ...scenario]
  for (const [title, act, network] of whole)
    await compare(real, simulated, act, network).catch((error) => {
      throw Object.assign(error, { message: `${name}: ${title}: ${error.message}` })
    })
}

describeOnNodes("the simulator's keeper", () => {
  test('does what the real one does', async () => {
    // All at once, because keepers mostly sleep.
    const ends = await Promise.allSettled(Object.entries(scenarios).map(([name, scenario]) => play(name, scenario)))
    const errors = ends.flatMap((end) => (end.status === 'rejected' ? [end.reason] : []))
    if (errors.length > 0) throw new AggregateError(errors)
  })
})
