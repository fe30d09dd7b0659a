import { expect, test } from 'vitest'
import { UnreachableError } from '../../../src/access/ssh/errors.ts'
import type { Command, Node, Outcome } from '../../../src/access/ssh/node.ts'
import { sampleRejects } from '../../../src/evidence/baseline/reject-sampler.ts'

const chain = 'KUBE-POD-FW-AAAAAAAAAAAAAAAA'
const renamed = 'KUBE-POD-FW-BBBBBBBBBBBBBBBB'

const podAt = (address: string) => (address === '10.42.0.7' ? { namespace: 'shop', name: 'web-0' } : undefined)

/** A clock that moves only in `sleep`, and a node whose clock is `offsetMs` ahead. */
function scene(slices: ((nodeMs: number, command: Command) => string | Outcome | Error)[], offsetMs = 0) {
  let nowMs = 1_795_245_158_000
  const clock = {
    nowMs: () => nowMs,
    sleep: async (ms: number, signal?: AbortSignal) => {
      signal?.throwIfAborted()
      nowMs += ms
    },
  }
  const commands: Command[] = []
  const node: Node = {
    name: 'n1',
    connect: () => Promise.reject(new Error('not used')),
    reconnect: () => Promise.reject(new Error('not used')),
    async run(command) {
      commands.push(command)
      const beginMs = nowMs + offsetMs
      nowMs += JSON.parse(command.stdin).lengthMs
      const answer = slices[Math.min(commands.length, slices.length) - 1]?.(beginMs, command) ?? ''
      if (answer instanceof Error) throw answer
      if (typeof answer !== 'string') return answer
      return { kind: 'exited', code: 0, stdout: answer, stderr: '', durationMs: 1 }
    },
  }
  return { node, clock, commands, startMs: nowMs }
}

const slice = (atMs: number, lines: string[]) =>
  JSON.stringify({
    beginMs: atMs,
    endMs: atMs + 4000,
    dueMs: atMs + 5000,
    cpuMs: 10,
    samples: [{ atMs, state: lines.join('\n') }],
    failures: [],
  })
const sampled = (atMs: number, count: number, name = chain) =>
  slice(atMs, [`G ip-nft KUBE-NWPLCY-A/${name}/2`, 'L ip-nft', `R ip-nft ${name} ${count} 10.42.0.7`])

test("samples of several commands are joined, with times by the operator's clock", async () => {
  const { node, clock, commands, startMs } = scene(
    [(at) => sampled(at, 100), (at) => sampled(at, 104), (at) => sampled(at, 3, renamed)],
    90_000,
  )
  const reported: unknown[] = []
  const found = await sampleRejects(node, {
    podAt,
    clock,
    durationMs: 15_000,
    onSample: (progress) => reported.push(progress),
  })
  expect(found.samplesMs.length).toBe(3)
  expect(found.rejects).toEqual([
    {
      namespace: 'shop',
      pod: 'web-0',
      increments: [
        [found.samplesMs[1], 4],
        [found.samplesMs[2], 3],
      ],
    },
  ])
  expect(found.reconcilesMs).toEqual([found.samplesMs[2]])
  expect(Math.abs((found.samplesMs[0] ?? 0) - startMs)).toBeLessThanOrEqual(5_000)
  expect(found.problem).toBeNull()
  expect(reported.at(-1)).toEqual({ rejects: 7, reconciles: 1 })
  expect(commands.every((command) => command.mode === 'read')).toBe(true)
  // The CPU time used so far, so that the node keeps to its limit.
  expect(commands.map((command) => JSON.parse(command.stdin).spentMs)).toEqual([0, 10, 20])
})

test('after a lost connection it goes on, keeps what was read, and reports the time without one', async () => {
  const lost: Outcome = { kind: 'unknown', reason: 'the connection was lost', stdout: '', stderr: '', durationMs: 1 }
  const { node, clock } = scene([
    (at) => sampled(at, 100),
    () => lost,
    () => new UnreachableError('n1: no route'),
    (at) => sampled(at, 130),
  ])
  const found = await sampleRejects(node, { podAt, clock, durationMs: 22_000 })
  expect(found.rejects[0]?.increments.map(([, count]) => count)).toEqual([30])
  expect(found.problem).toMatch(/^n1: no connection for 12 s: n1: no route$/)
})

test('if the sampler cannot work on a node, it reports why and does not try again', async () => {
  const refused: Outcome = { kind: 'exited', code: 4, stdout: '', stderr: 'no iptables-save', durationMs: 1 }
  const { node, clock, commands } = scene([() => refused])
  const found = await sampleRejects(node, { podAt, clock, durationMs: 60_000 })
  expect(found).toMatchObject({ node: 'n1', samplesMs: [], rejects: [] })
  expect(found.problem).toContain('no iptables-save')
  expect(commands).toHaveLength(1)
})

test('if it is stopped early, it keeps the samples so far', async () => {
  const stop = new AbortController()
  const { node, clock } = scene([
    (at) => sampled(at, 1),
    (at) => {
      stop.abort()
      return sampled(at, 5)
    },
  ])
  const found = await sampleRejects(node, { podAt, clock, durationMs: 600_000, signal: stop.signal })
  expect(found.samplesMs).toHaveLength(1)
  expect(found.problem).toBeNull()
})

test('an empty chain is a gap only on versions where every policy has a rule that logs', async () => {
  const gap = (logs: boolean) => (atMs: number) =>
    slice(atMs, ['G ip-nft a/b/2', `E ip-nft ${chain} 10.42.0.7`, ...(logs ? ['L ip-nft'] : [])])
  const old = scene([gap(false)])
  expect((await sampleRejects(old.node, { podAt, clock: old.clock, durationMs: 15_000 })).gaps).toEqual([])
  // The first sample is taken in the gap, where no chain has a rule. The second one shows the version.
  const recent = scene([gap(false), gap(true)])
  expect((await sampleRejects(recent.node, { podAt, clock: recent.clock, durationMs: 15_000 })).gaps).toMatchObject([
    { namespace: 'shop', pod: 'web-0', what: 'policy-chain-empty' },
  ])
})

test('packets of an address whose pod is not known are counted all the same', async () => {
  const { node, clock } = scene([(at) => sampled(at, 1), (at) => sampled(at, 5)])
  const { rejects } = await sampleRejects(node, { podAt: () => undefined, clock, durationMs: 10_000 })
  expect(rejects).toMatchObject([{ namespace: 'unknown', pod: '10.42.0.7', increments: [[expect.any(Number), 4]] }])
})

test('rules that cannot be read are never "0 packets refused"', async () => {
  const unread = (atMs: number) =>
    JSON.stringify({ ...JSON.parse(slice(atMs, [])), samples: [], failures: ['unknown'] })
  const { node, clock } = scene([unread])
  const reported: unknown[] = []
  const found = await sampleRejects(node, {
    podAt,
    clock,
    durationMs: 5_000,
    onSample: (one) => reported.push(one.rejects),
  })
  expect([reported, found.problem]).toEqual([[null], 'n1: the rules could not be read: unknown'])
})
