/** The one check of the traffic, under default settings and `--yes`. */
import { expect, test } from 'vitest'
import { exitCodes } from '../../src/base/errors.ts'
import { isBlocking } from '../../src/engine/model.ts'
import { waitingFor } from '../../src/report/event-text.ts'
import { readerOf } from './operator/context.ts'
import { moved, shopOnFlannel } from './verdict/shop.ts'
import { dnsAddress, nodePort } from './verdict/truth.ts'

const inTrial = shopOnFlannel()
expect(await inTrial.type('run --until trial')).toBeNull()

const isCommitted = (site) => Object.values(site.state.nodes).some(({ handover }) => handover?.committed)
const findingsIn = (error: string) => error.match(/^ {4}Found: .*/gm)

test.each(['trial', 'trial-holds'])(
  'a tunnel that closes after %s commits nothing, and is one finding',
  async (until) => {
    const site = inTrial.fork()
    expect(await site.type(`resume --until ${until}`)).toBeNull()
    site.state.lan.cuts = [{ from: 's3', to: 'tunnel of s2' }]
    const beganMs = site.state.nowMs
    const { code, error } = await site.exit('resume')
    expect([code, isCommitted(site)]).toEqual([exitCodes.blocked, false])
    expect(findingsIn(error)).toEqual([
      expect.stringContaining("UDP port 8473, Cilium's tunnel, is closed from s3 to s2"),
    ])
    expect(/migrate [\w -]+/.exec(error)[0]).toBe('migrate rollback --to before-switch')
    expect(site.state.nowMs - beganMs).toBeLessThan(30_000)
    site.state.lan.cuts = []
    expect([await site.type('resume --until commit'), isCommitted(site)]).toEqual([null, true])
  },
)

test('a take-over makes that check too', async () => {
  const site = inTrial.fork()
  site.runs = []
  site.state.lan.cuts = [{ from: 's3', to: 'tunnel of s2' }]
  expect(await site.type('resume')).toContain('is closed from s3 to s2')
  expect(isCommitted(site)).toBe(false)
})

test('a node that would give new pods no network commits nothing', async () => {
  const site = inTrial.fork()
  site.state.lan.cuts = [{ from: 'a1', to: 'new pods' }]
  expect(findingsIn(await site.type('resume'))).toEqual([expect.stringContaining('a new pod on a1 gets no network')])
  expect(isCommitted(site)).toBe(false)
  const accept = ['new-pod -> sandbox/cni']
  expect(site.thrown.findings).toMatchObject([{ accept, fix: expect.stringContaining(`"${accept}"`) }])
  const [run] = site.runs
  run.of = { ...run.of, inventory: { ...run.of.inventory, accept: [...run.of.inventory.accept, ...accept] } }
  expect(await site.type('resume --until commit')).toBeNull()
})

test.each([
  [
    'a direction',
    [
      { from: 'pods of s1', to: 'pods of s2' },
      { from: 'pods of s2', to: 'pods of s1' },
    ],
    /cut between s1 and s2/,
  ],
  ['a Service', ['s1', 's2', 's3', 'a1'].map((node) => ({ from: `pods of ${node}`, to: dnsAddress })), /kube-dns/],
])('verify names %s once', async (_, cuts, named) => {
  const site = inTrial.fork()
  site.state.lan.cuts = cuts
  await site.type('verify')
  expect(site.verified.filter(isBlocking).map(({ detail }) => detail)).toEqual([expect.stringMatching(named)])
})

const tuned = await moved(shopOnFlannel({ extraArgs: ['--a'] }))
expect(await tuned.type('resume --until unproved-operator')).toBeNull()

test('a first node whose pods are cut off is undone at once, and is the one finding', async () => {
  const site = tuned.fork()
  const first = site.runs[0].of.plan.steps.find(({ stepId }) => stepId === 'unproved-agents-1').targets[0]
  expect(await site.type('resume --until unproved-agents-1')).toBeNull()
  site.state.lan.cuts = Object.keys(site.state.nodes).flatMap((node) => [
    { from: `pods of ${first}`, to: `pods of ${node}` },
    { from: `pods of ${node}`, to: `pods of ${first}` },
    { from: node, to: `pods of ${first}` },
  ])
  const beganMs = site.state.nowMs
  let undoMs: number
  const emit = ({ kind }) => {
    if (kind !== 'rollback-started') return
    ;[undoMs, site.state.lan.cuts] = [site.state.nowMs, []]
  }
  site.mistake = { context: (context) => ({ ...context, emit }) }
  const error = await site.type('resume')
  expect(findingsIn(error)).toEqual([expect.stringContaining(`The pods of ${first} are cut off`)])
  expect(error).toContain(`Only ${first} got these values`)
  expect(undoMs - beganMs).toBeLessThan(15_000)
})

test('a first node whose pods lose only DNS is undone at once too, and the values get the blame', async () => {
  const site = tuned.fork()
  const first = site.runs[0].of.plan.steps.find(({ stepId }) => stepId === 'unproved-agents-1').targets[0]
  expect(await site.type('resume --until unproved-agents-1')).toBeNull()
  site.state.lan.cuts = [{ from: `pods of ${first}`, to: dnsAddress }]
  const beganMs = site.state.nowMs
  let undoMs: number
  const emit = ({ kind }) => {
    if (kind === 'rollback-started') [undoMs, site.state.lan.cuts] = [site.state.nowMs, []]
  }
  site.mistake = { context: (context) => ({ ...context, emit }) }
  const error = await site.type('resume')
  expect(error.split('\n')[0]).toBe(`the values of the stage unproved have failed on ${first}`)
  expect(error).not.toMatch(/ipBlock|accept/)
  expect(undoMs - beganMs).toBeLessThan(20_000)
})

test('a broken path is waited for while its pod is new, and the screen says so', async () => {
  const site = shopOnFlannel()
  expect(await site.type('run --until switch')).toBeNull()
  await site.simulation.idle(180_000)
  site.state.lan.cuts = [{ from: 'pods of a1', to: dnsAddress }]
  const reasons = []
  const emit = ({ kind, findings }) => {
    if (kind !== 'gate-waiting') return
    reasons.push(waitingFor(findings))
    if (site.state.nowMs - beganMs > 40_000) site.state.lan.cuts = []
  }
  const beganMs = site.state.nowMs
  const dns = site.state.pods.filter(({ labels }) => labels['k8s-app'] === 'kube-dns').map(({ name }) => name)
  const sandboxes = Object.values(site.state.nodes).flatMap((node) => node.sandboxes)
  for (const one of sandboxes) if (dns.some((name) => one.pod.endsWith(name))) one.createdMs = beganMs
  site.mistake = { context: (context) => ({ ...context, emit }) }
  expect(await site.type('resume --until trial')).toBeNull()
  expect(reasons.at(-1)).toMatch(/In progress: the pod kube-system\/coredns\S* has just started/)
})

test('a path that has first worked at a check of this run must go on working', async () => {
  const site = shopOnFlannel()
  const cut = { from: 'pods of s1', to: `${site.state.nodes.s2.address}:10250` }
  site.state.lan.cuts = [cut]
  expect(await site.type('run --until switch')).toBeNull()
  site.state.lan.cuts = []
  expect(await site.type('resume --until trial')).toBeNull()
  site.state.lan.cuts = [cut]
  expect(findingsIn(await site.type('resume'))).toEqual([expect.stringContaining(cut.to)])
})

test('a path of the baseline that is broken before the run blocks pre-flight', async () => {
  const site = shopOnFlannel()
  const read = () =>
    site.simulation.drive(() =>
      site.simulation.process('alice', (one) => readerOf(one, site.inventory).read(['ways', 'entrances'], 'all', null)),
    )
  site.simulation.baseline = await read()
  const cut = { from: 'outside', to: `${site.state.nodes.s1.address}:${nodePort}` }
  const blockers = async () => (await site.plan()).plan.findings.filter(isBlocking)
  expect(await blockers()).toEqual([])
  site.state.lan.cuts = [cut]
  expect(await blockers()).toMatchObject([{ id: 'baseline-holds', detail: expect.stringContaining(cut.to) }])
})

test('a port that the record shows closed is tried once, and one that should answer seven times', async () => {
  const site = shopOnFlannel()
  const [closed, open] = [site.state.nodes.s1.address, site.state.nodes.s2.address]
  const socket = (address) => ({ from: 'outside', to: `${address}:${nodePort}` })
  const read = (before?) =>
    site.simulation.drive(() =>
      site.simulation.process('alice', (one) =>
        readerOf(one, site.inventory).read(['ways', 'entrances'], 'all', null, before && { before }),
      ),
    )
  site.state.lan.cuts = [socket(closed)]
  const before = await read()
  site.state.lan.cuts = [socket(closed), socket(open)]
  const repeated = ({ entrances }) =>
    entrances.filter(({ port, hasRepeated }) => port === nodePort && hasRepeated).map(({ address }) => address)
  expect([repeated(before), repeated(await read(before))]).toEqual([[closed], [open]])
})
