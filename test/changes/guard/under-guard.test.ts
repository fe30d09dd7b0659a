import { beforeEach, describe, expect, test } from 'vitest'
import { UnreachableError } from '../../../src/access/ssh/errors.ts'
import { FailedError } from '../../../src/base/errors.ts'
import { guardMs, guardMsOf, networkGuards } from '../../../src/changes/guard/network-guards.ts'
import { underGuard } from '../../../src/changes/guard/under-guard.ts'
import type { TaskContext } from '../../../src/engine/model.ts'
import { isInDoubt } from '../../../src/engine/task.ts'
import { FakeGuards, noting } from '../../support/fake-guards.ts'
import { someFacts } from '../../support/some-facts.ts'

const nodes = ['a', 'b']
const scope = { agent: true, tables: [] }
let guards: FakeGuards
let notes: Map<string, string>
const under = (work: (task: TaskContext) => Promise<void>, release?: boolean) =>
  underGuard({ guards, clock: guards.clock }, nodes, scope, noting(notes), work, release)

beforeEach(() => {
  guards = new FakeGuards()
  notes = new Map()
})

describe('a step that succeeds', () => {
  test('begins when a guard is armed on every node, and disarms them at the end', async () => {
    await under(async () => {
      expect([...guards.armed.keys()]).toEqual(nodes)
      guards.calls.push('work')
    })
    expect(guards.acts()).toEqual(['arm a', 'arm b', 'release a', 'release b', 'work', 'disarm a', 'disarm b'])
    expect(notes).toEqual(new Map())
  })

  test('may take longer than the guards’ time, because they are renewed', async () => {
    await under(() => guards.clock.sleep(5 * guardMs))
    expect(guards.receipts.size).toBe(0)
    expect(guards.armed.size).toBe(0)
  })
})

test.each([
  { hangMs: 0, slowMs: 0, how: 'fails at once' },
  { hangMs: 15_000, slowMs: 0, how: 'hangs' },
  { hangMs: 70_000, slowMs: 0, how: 'hangs longer than the patience' },
  { hangMs: 15_000, slowMs: 9_000, how: 'hangs, and every answer is slow' },
])(
  'a lost node where each try $how: the step is given up before the guard fires, and the run notes what it did',
  async ({ hangMs, slowMs }) => {
    Object.assign(guards, { hangMs, slowMs })
    let letGoMs = Number.POSITIVE_INFINITY
    let cutMs = 0
    const lost = under(async ({ signal }) => {
      signal.addEventListener('abort', () => {
        letGoMs = guards.clock.nowMs()
      })
      await guards.clock.sleep(25_000)
      cutMs = guards.clock.nowMs()
      guards.cut.add('a')
      await new Promise(() => {})
    })
    const passing = (async () => {
      while (guards.receipts.size < nodes.length) {
        guards.fireDue()
        await guards.clock.sleep(1_000)
      }
    })()
    const error: unknown = await lost.catch((thrown: unknown) => thrown)
    await passing
    expect(isInDoubt(error)).toBe(true)
    expect(error).toMatchObject({
      message: expect.stringMatching(
        /^a has not answered for (55|60) s, so migrate stopped the step\. Guards have restored the network of a, b$/,
      ),
    })
    const firedMs = guards.receipts.get('a')?.atMs ?? 0
    // By then, the last command of the step has ended too.
    expect(firedMs - letGoMs).toBeGreaterThanOrEqual(guardMs / 2)
    expect(firedMs - cutMs, 'P6').toBeLessThanOrEqual(guardMs)
    expect([...notes.keys()].map((key) => key.split(' ')[1]).sort()).toEqual(nodes)
    expect([...notes.values()].sort()[0]).toMatch(
      /^a: its guard timer fired at .* UTC; done: set eth0 up, hold Cilium's agent down; .*resume/,
    )
  },
)

test('a busy node that needs 25 s for each renewal is not lost', async () => {
  const answerMs = 25_000
  const node = (name: string) => ({
    name,
    async run({ timeoutMs }) {
      await guards.clock.sleep(Math.min(answerMs, timeoutMs))
      if (timeoutMs < answerMs) return { kind: 'unknown', reason: 'timed out' }
      return { kind: 'exited', code: 0, stdout: '', stderr: '' }
    },
  })
  const renew = guards.renew.bind(guards)
  guards.renew = async (name, run) => {
    await networkGuards({ get: node }).renew(name, run)
    guards.fireDue()
    await renew(name, run)
  }
  await under(() => guards.clock.sleep(5 * guardMs))
  expect(guards.receipts.size).toBe(0)
  expect(guards.armed.size).toBe(0)
})

test('counts the time since the first guard was armed, if arming all takes long', async () => {
  const arm = guards.arm.bind(guards)
  guards.arm = async (node, ...more) => {
    if (node === 'b') await guards.clock.sleep(50_000)
    return await arm(node, ...more)
  }
  let letGoMs = Number.POSITIVE_INFINITY
  const lost = under(async ({ signal }) => {
    signal.addEventListener('abort', () => {
      letGoMs = guards.clock.nowMs()
    })
    guards.cut.add('a')
    await new Promise(() => {})
  })
  const due = guards.clock.nowMs() + guardMs
  const passing = (async () => {
    while (guards.receipts.size < nodes.length) {
      guards.fireDue()
      await guards.clock.sleep(1_000)
    }
  })()
  await lost.catch(() => {})
  await passing
  expect(due - letGoMs).toBeGreaterThanOrEqual(guardMs / 2)
})

test('a clock that jumps ahead, as when a laptop has slept, loses no node that answers', async () => {
  let jumpMs = 0
  const clock = { nowMs: () => guards.clock.nowMs() + jumpMs, sleep: guards.clock.sleep.bind(guards.clock) }
  guards.slowMs = 1_000
  await underGuard({ guards, clock }, nodes, scope, noting(notes), async () => {
    await guards.clock.sleep(13_000)
    jumpMs = 65_000
    await guards.clock.sleep(30_000)
  })
  expect(guards.armed.size).toBe(0)
})

test('a clock that is set back does not hide that a node is lost', async () => {
  let backMs = 0
  const clock = { nowMs: () => guards.clock.nowMs() - backMs, sleep: guards.clock.sleep.bind(guards.clock) }
  const armedMs = guards.clock.nowMs()
  let letGoMs = Number.POSITIVE_INFINITY
  const task = noting(notes)
  const lost = underGuard({ guards, clock }, nodes, scope, task, async ({ signal }) => {
    signal.addEventListener('abort', () => {
      letGoMs = guards.clock.nowMs()
    })
    guards.cut.add('a')
    await guards.clock.sleep(5_000)
    backMs = 3_600_000
    await new Promise(() => {})
  })
  await expect(lost).rejects.toThrow(/a has not answered/)
  expect(letGoMs - armedMs).toBeLessThanOrEqual(guardMs / 2)
})

test('a step that is given up names the nodes whose guards changed nothing', async () => {
  const look = guards.look.bind(guards)
  guards.look = async (node) => {
    const state = await look(node)
    return node === 'b' && state.kind === 'fired' ? { kind: 'spared', why: '192.0.2.1 answers' } : state
  }
  const lost = under(async () => {
    guards.cut.add('a')
    await new Promise(() => {})
  })
  await expect(lost).rejects.toThrow(/restored the network of a\. No guard has fired on b$/)
  expect(notes.get('spared b')).toBe(
    'b: its guard timer (which restores the network of a cut-off node) expired, and changed nothing: 192.0.2.1 answers',
  )
})

test('a guard that is gone is not taken for a node that is cut off, nor for one that was restored', async () => {
  const lost = under(async () => {
    guards.armed.delete('a')
    await new Promise(() => {})
  }).catch((error) => error.message)
  while (!guards.receipts.has('b')) {
    guards.fireDue()
    await guards.clock.sleep(1_000)
  }
  expect(await lost).toBe(
    "a answers, but migrate can't extend its guard timer, which restores the node's network when it runs out, so migrate stopped the step. Guards have restored the network of b. No guard has fired on a",
  )
})

describe('disarming after a step that succeeded', () => {
  const disarmFails = (times: number) => {
    const disarm = guards.disarm.bind(guards)
    guards.disarm = async (node) => {
      if (node === 'a' && times-- > 0) throw new UnreachableError('a: no connection: no answer in 10 s')
      await disarm(node)
    }
  }
  const said: string[] = []
  const saying = () => ({ ...noting(notes), say: (message: string) => void said.push(message) })

  test('is tried again, and says what it waits for', async () => {
    disarmFails(3)
    await underGuard({ guards, clock: guards.clock }, nodes, scope, saying(), async () => {})
    expect(guards.armed.size).toBe(0)
    expect(said).toContain(
      'waiting for a new connection to a, to disarm the timer that would restore its network: a: no connection: no answer in 10 s',
    )
  })

  test('goes on trying until the guard is due, which tells by that that the node is cut off', async () => {
    const lost = under(async () => void guards.cut.add('a'))
    await expect(lost).rejects.toThrow(
      'a: no answer, so migrate stopped the step. Guards have restored the network of a',
    )
    expect([...guards.held]).toEqual(['a'])
  })
})

describe('after guards have fired', () => {
  beforeEach(async () => {
    await under(async () => {
      throw new FailedError('it did not work')
    }).catch(() => {})
    await guards.clock.sleep(guardMs)
    guards.fireDue()
    guards.calls.length = 0
  })

  test('they fired on every node, because the step had failed', () => {
    expect([...guards.receipts.keys()]).toEqual(nodes)
    expect([...guards.held]).toEqual(nodes)
  })

  test('notes it once, arms new guards, and only then lets the agents start', async () => {
    await under(async () => {
      expect([...guards.held]).toEqual([])
      expect([...guards.armed.keys()]).toEqual(nodes)
    })
    expect(notes.size).toBe(2)
    expect(guards.acts().filter((call) => call.endsWith(' a'))).toEqual(['forget a', 'arm a', 'release a', 'disarm a'])
  })

  test('keeps the agents stopped for an undo that does not need them', async () => {
    await under(async () => expect([...guards.held]).toEqual(nodes), false)
    expect([...guards.held]).toEqual(nodes)
    expect(guards.armed.size).toBe(0)
  })

  test('notes nothing twice after an interruption', async () => {
    guards.cut.add('b')
    await under(async () => {}).catch(() => {})
    const before = new Map(notes)
    guards.cut.clear()
    await under(async () => {})
    expect(notes.get([...before.keys()][0] ?? '')).toBe([...before.values()][0])
    expect(notes.size).toBe(2)
  })
})

test('a step that cannot be guarded on every node does not begin, and leaves no guard', async () => {
  let begun = false
  const arm = guards.arm.bind(guards)
  guards.arm = async (node, ...more) => {
    if (node === 'b') throw new FailedError('no systemd-run')
    return await arm(node, ...more)
  }
  const failed = under(async () => {
    begun = true
  })
  await expect(failed).rejects.toThrow('no systemd-run')
  expect(begun).toBe(false)
  expect(guards.armed.size).toBe(0)
})

test('a failed step keeps its error, which adds what the guards will do', async () => {
  const failed = under(async () => {
    throw new FailedError('the chart is broken')
  })
  await expect(failed).rejects.toMatchObject({
    message: 'the chart is broken',
    context: { next: expect.stringContaining('guard timers stay armed on a, b') },
  })
  expect([...guards.armed.keys()], 'only what was verified is disarmed').toEqual(nodes)
})

test('the guards of a step that the engine aborts are no longer renewed', async () => {
  const deadline = new AbortController()
  const task = noting(notes, deadline.signal)
  underGuard({ guards, clock: guards.clock }, nodes, scope, task, () => new Promise(() => {})).catch(() => {})
  await guards.clock.sleep(3 * guardMs)
  guards.fireDue()
  expect(guards.receipts.size).toBe(0)
  deadline.abort()
  await guards.clock.sleep(guardMs)
  guards.fireDue()
  expect([...guards.receipts.keys()]).toEqual(nodes)
})

test('guards of slow nodes get a longer time, and the step waits longer for an answer', async () => {
  const facts = someFacts()
  facts.nodes.a1.host.startMs = 70
  guards.timeMs = guardMsOf(facts)
  await under(async () => {
    expect(guards.armed.get('b')?.afterMs).toBe(3 * guardMs)
    guards.cut.add('a')
    await guards.clock.sleep(guardMs)
    guards.cut.delete('a')
  })
  expect(guards.receipts.size).toBe(0)
})
